package instance

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// largeCluster has counts, and a search whose second page waits until the progress has been shown.
type largeCluster struct {
	spexv1.UnimplementedCountServiceServer
	spexv1.UnimplementedInstanceServiceServer
	shown chan struct{}
}

func (largeCluster) CountInstances(_ context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	if req.GetNamespace() == "leaderless" {
		return &spexv1.CountInstancesResponse{Failures: []*spexv1.ShardFailure{{Shard: 2, Error: &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_NO_LEADER}}}}, nil
	}
	states := []*spexv1.StateCount{
		{Spec: "order", SpecVersion: 1, State: "paid", Instances: 87, Overdue: 5, Deviating: 7}, {Spec: "order", SpecVersion: 2, Other: true, Instances: 3, OffModel: 3, Deviating: 3},
	}
	return &spexv1.CountInstancesResponse{States: states[:min(2, req.GetLimit())], Truncated: req.GetLimit() < 2, Instances: 90, OffModel: 3, Overdue: 5, Deviating: 10}, nil
}

func (c largeCluster) ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	if req.GetPageToken() == "" {
		return &spexv1.ListInstancesResponse{Examined: 100, NextPageToken: "on", ReachedTime: timestamppb.New(time.Date(2026, 3, 15, 12, 0, 0, 0, time.UTC))}, nil
	}
	select {
	case <-c.shown:
	case <-ctx.Done():
	}
	return &spexv1.ListInstancesResponse{Instances: []*spexv1.Instance{{Id: "o-1"}}}, ctx.Err()
}

// runOnLargeCluster runs a subcommand of `spex instance`.
func runOnLargeCluster(t *testing.T, c largeCluster, a *cli.App, args string) int {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	spexv1.RegisterCountServiceServer(server, c)
	spexv1.RegisterInstanceServiceServer(server, c)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	a.Env, a.Now = func(string) string { return "" }, time.Now
	cmd := NewCommand(a)
	a.AddFlags(cmd)
	return a.Execute(t.Context(), cmd, strings.Fields(args+" --addr "+listener.Addr().String()))
}

func TestCount(t *testing.T) {
	for _, c := range []struct {
		args, says string
		status     int
	}{
		{"count", `SPEC   VERSION  STATE           INSTANCES  DEVIATING  OVERDUE
order        1  paid                   87          7        5
order        2  (other states)          3          3        0

90 instances: 10 deviating, 5 of them overdue
`, cli.ExitOK},
		{"count --limit 1", "5 of them overdue\nMore states have instances", cli.ExitOK},
		{"count -o json", `"state": null`, cli.ExitOK},
		{"count --namespace leaderless", "No instances on the shards that answered.", cli.ExitFailed},
	} {
		var out strings.Builder
		if status := runOnLargeCluster(t, largeCluster{}, &cli.App{Stdout: &out, Stderr: &out}, c.args); status != c.status || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit status %d, want %d with %q:\n%s", c.args, status, c.status, c.says, &out)
		}
	}
}

// awaitedText calls seen whenever a write has the text.
type awaitedText struct {
	text string
	seen func()
}

func (w awaitedText) Write(p []byte) (int, error) {
	if strings.Contains(string(p), w.text) {
		w.seen()
	}
	return len(p), nil
}

func TestALongSearchShowsItsProgress(t *testing.T) {
	var out strings.Builder
	c := largeCluster{shown: make(chan struct{})}
	terminal := awaitedText{"searching: 100 instances examined, back to 2026-03-1", sync.OnceFunc(func() { close(c.shown) })}
	status := runOnLargeCluster(t, c, &cli.App{Stdout: &out, Stderr: terminal, StderrTTY: true}, "list --sort updated --where held>0")
	if status != cli.ExitOK || !strings.Contains(out.String(), "o-1") {
		t.Errorf("exit status %d:\n%s", status, &out)
	}
}
