package spec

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

// migratingCluster has two pages. The namespace is the kind of their changes, or the reason why instances stay. It can apply nothing.
type migratingCluster struct {
	spexv1.UnimplementedMigrationServiceServer
}

func secondPage(token string) string { return strings.TrimPrefix("second", token) }

func (migratingCluster) TrySpecification(_ context.Context, r *spexv1.TrySpecificationRequest) (*spexv1.TrySpecificationResponse, error) {
	return &spexv1.TrySpecificationResponse{
		CurrentVersion: 1, Instances: 2, Steps: 5, CutHistories: 1, NextPageToken: secondPage(r.PageToken), ChangedSteps: map[string]uint64{r.Namespace: 1},
		Changes: []*spexv1.StepChange{{Kind: r.Namespace, Rule: "once", Steps: 1, Examples: []*spexv1.ChangedStep{{Instance: "o-1", Seq: 3, Explanation: "Twice."}}}},
	}, nil
}

func (migratingCluster) MigrateInstances(_ context.Context, r *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	resp := &spexv1.MigrateInstancesResponse{SpecVersion: 2, Moved: 3, NextPageToken: secondPage(r.PageToken), Stayed: []*spexv1.StayedInstances{{Reason: r.Namespace, Instances: 1}}}
	if r.Namespace == "leaderless" {
		resp.Failures = []*spexv1.ShardFailure{{Shard: 1}}
	}
	return resp, nil
}

func TestDryRunAndMigrate(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	spexv1.RegisterMigrationServiceServer(server, migratingCluster{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	for _, c := range []struct {
		args, says string
		status     int
	}{
		{"apply - --dry-run --namespace forbidden", "2 steps would become forbidden\n  rule \"once\" is broken: 2 steps, such as o-1 step 3\n    Twice.", cli.ExitNo},
		{"apply - --dry-run --namespace unchecked", "examined 10 steps of 4 instances\n  the first steps of 2 instances", cli.ExitOK},
		{"apply - --dry-run --namespace allowed --limit 2", "of 2 instances\n  there may be more", cli.ExitOK},
		{"apply - --dry-run --namespace overdue -o json", `"overdue": 2`, cli.ExitNo},
		{"apply - --limit 2", "is for --dry-run", cli.ExitUsage},
		{"migrate order --yes --namespace finished", "moved 6 instances to version 2", cli.ExitOK},
		{"migrate order --yes --namespace not_selected --where false", "--where is false", cli.ExitOK},
		{"apply - --dry-run --namespace allowed", "cannot tell whether 4 instances would be pruned", cli.ExitOK},
		{"migrate order --yes --namespace busy", "try again", cli.ExitNo},
		{"migrate order --yes --namespace leaderless -o json", `"complete": false`, cli.ExitFailed},
	} {
		var out bytes.Buffer
		a := &cli.App{Stdin: strings.NewReader("{name: order, transitions: [{from: a, action: b, to: c}], prune_timeout: 1h, prunable_states: all}"), Stdout: &out, Stderr: &out, Env: func(string) string { return "" }, Now: time.Now}
		cmd := NewCommand(a)
		a.AddFlags(cmd)
		if status := a.Execute(t.Context(), cmd, strings.Fields(c.args+" --addr "+listener.Addr().String())); status != c.status || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit status %d, want %d with %q:\n%s", c.args, status, c.status, c.says, &out)
		}
	}
}
