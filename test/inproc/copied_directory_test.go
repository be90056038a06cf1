package inproc

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/memnet"
	"github.com/spexio/spex/shard"
)

// TestACopyOfADataDirectoryEnds: a server that starts on a copy of the data directory of a running
// node has the id and the votes of that node. The copy notices this, logs it, and ends; the
// original continues. TestStaleJoinAddresses shows that a node that only moved is not taken for a
// copy.
func TestACopyOfADataDirectoryEnds(t *testing.T) { inBubble(t, testACopyOfADataDirectoryEnds) }

func testACopyOfADataDirectoryEnds(t *testing.T) {
	network := newNetwork(memnet.New())
	start := func(dir string, timing shard.Timing, join ...string) *server.Server {
		s, err := server.Start(server.Config{
			Name: "n1", ClusterName: "twin", DataDir: dir, Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Join: join,
			Expect: 1, Shards: 2, Replicas: 1, Timing: timing, GossipTimings: gossip.TestTimings(), Version: "v0", Hooks: network.hooks(0),
		})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	stop := func(s *server.Server) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	dir, twin := filepath.Join(t.TempDir(), "n1"), filepath.Join(t.TempDir(), "copy")
	original := start(dir, shard.Test())
	if err := original.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	stop(original)
	if err := os.CopyFS(twin, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	original = start(dir, shard.Test())
	defer stop(original)
	if err := original.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	// With slow elections, the copy finds the original before it can lead its own cluster of one.
	second := start(twin, shard.WAN(), original.GossipAddr())
	defer stop(second)
	if err := second.Ready(ctx); err == nil || !strings.Contains(err.Error(), "another process runs as node "+original.NodeID()+", at "+original.PeerAddr()) {
		t.Errorf("the copy: %v", err)
	}
	if err := original.Err(); err != nil {
		t.Errorf("the original ended: %v", err)
	}
}
