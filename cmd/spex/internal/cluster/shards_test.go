package cluster

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// splittingCluster has one shard, and takes one look at it to split it.
type splittingCluster struct {
	spexv1.UnimplementedShardServiceServer
	looks atomic.Int32
}

func (*splittingCluster) SetShards(_ context.Context, req *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error) {
	return &spexv1.SetShardsResponse{Layout: halves(false), Changed: !req.GetDryRun()}, nil
}

func (c *splittingCluster) GetShards(context.Context, *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error) {
	return &spexv1.GetShardsResponse{Layout: halves(c.looks.Add(1) > 1)}, nil
}

func halves(split bool) *spexv1.ShardLayout {
	l := &spexv1.ShardLayout{Wanted: 2, FewestSlots: 8192, MostSlots: 8192}
	if split {
		l.Shards = []*spexv1.ShardSlots{{Shard: 1, LastSlot: 8191}, {Shard: 2, FirstSlot: 8192, LastSlot: 16383, Parent: 1}}
	} else {
		l.Shards = []*spexv1.ShardSlots{{Shard: 1, LastSlot: 16383}}
		l.Splits = []*spexv1.ShardSplit{{Parent: 1, Child: 2, FirstSlot: 8192, LastSlot: 16383}}
	}
	return l
}

func TestShardsCommand(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	spexv1.RegisterShardServiceServer(server, &splittingCluster{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	for _, c := range []struct {
		args, says string
		status     int
	}{
		{"2 --dry-run", "After 1 split it would have 2 of 8192 slots. Nothing is changed.", cli.ExitOK},
		{"2", "it will have 2 of 8192 slots", cli.ExitOK},
		{"2 --wait", "waiting: 1 of 2 shards; shard 1 is next\nThe cluster has 2 shards of 8192 slots.", cli.ExitOK},
		{"", "8192-16383", cli.ExitOK},
		{"-o json", `"parent": 1`, cli.ExitOK},
		{"0", "no number of shards", cli.ExitUsage},
		{"many", "no number of shards", cli.ExitUsage},
		{"--dry-run", "needs a number", cli.ExitUsage},
		{"2 --dry-run --wait", "nothing to --wait for", cli.ExitUsage},
		{"2 --within 1s", "needs --wait", cli.ExitUsage},
	} {
		var out bytes.Buffer
		a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Env: func(string) string { return "" }, Now: time.Now}
		cmd := newClusterShardsCommand(a)
		a.AddFlags(cmd)
		if status := a.Execute(t.Context(), cmd, strings.Fields(c.args+" --addr "+listener.Addr().String())); status != c.status || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit status %d, want %d with %q:\n%s", c.args, status, c.status, c.says, &out)
		}
	}
}
