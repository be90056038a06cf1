package instance

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// erasingCluster has a node whose state is the namespace of the request.
type erasingCluster struct {
	spexv1.UnimplementedErasureServiceServer
}

func (erasingCluster) EraseInstances(_ context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, error) {
	if req.GetDryRun() {
		return &spexv1.EraseInstancesResponse{Matched: 3}, nil
	}
	resp := &spexv1.EraseInstancesResponse{Erasure: 7, Matched: 2, Absent: req.GetIds(), ErasesEnded: req.GetWhere() != ""}
	if req.GetNamespace() == "leaderless" {
		resp.Failures = []*spexv1.ShardFailure{{Shard: 1}}
	}
	if req.GetWhere() == "meta.a==id" {
		resp.Unevaluated = 4
	}
	return resp, nil
}

func (erasingCluster) GetErasure(_ context.Context, req *spexv1.GetErasureRequest) (*spexv1.GetErasureResponse, error) {
	state := req.GetNamespace()
	node := &spexv1.NodeErasure{NodeName: "n1", Done: state == "default", Reachable: state != "down", Detail: "it is " + state}
	return &spexv1.GetErasureResponse{Erasure: 7, Done: node.GetDone(), Nodes: []*spexv1.NodeErasure{node}}, nil
}

func TestEraseSucceedsOnlyWhenAllNodesAreDone(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	spexv1.RegisterErasureServiceServer(server, erasingCluster{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	for _, c := range []struct {
		args, says string
		status     int
	}{
		{"o-1", "o-1: there is no such instance", cli.ExitOK},
		{"--where true", "found 3 instances; nothing is erased", cli.ExitOK},
		{"--where true --yes", `erased 2 instances in the namespace "default"`, cli.ExitOK},
		{"--where true --yes --namespace leaderless", "1 shard could not be searched", cli.ExitFailed},
		{"--where meta.a==id --yes", "it skipped 4 instances", cli.ExitFailed},
		{"o-1 --namespace down", "it is down", cli.ExitNo},
		{"o-1 --namespace busy --within 1ms", "it is busy", cli.ExitNo},
		{"--status --namespace busy", "it is busy", cli.ExitNo},
		{"", "give IDs", cli.ExitUsage},
		{"o-1 --where true", "not both", cli.ExitUsage},
		{"o-1 --status", "erases nothing", cli.ExitUsage},
	} {
		var out bytes.Buffer
		a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Env: func(string) string { return "" }, Now: time.Now}
		cmd := newInstanceEraseCommand(a)
		a.AddFlags(cmd)
		if status := a.Execute(t.Context(), cmd, strings.Fields(c.args+" --addr "+listener.Addr().String())); status != c.status || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit status %d, want %d with %q:\n%s", c.args, status, c.status, c.says, &out)
		}
	}
}
