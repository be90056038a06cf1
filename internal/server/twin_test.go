package server

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/shard"
)

// TestAServerIsNotItsOwnTwin: gossip may report a node at its former advertised address, where the
// same process still answers. That is not a copy of the node.
func TestAServerIsNotItsOwnTwin(t *testing.T) {
	s, err := Start(Config{
		Name: "n1", ClusterName: "alone", DataDir: filepath.Join(t.TempDir(), "n1"), Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", Gossip: "127.0.0.1:0",
		PeerAdvertise: "127.0.0.1:1", Expect: 1, Shards: 1, Replicas: 1, Timing: shard.Test(), GossipTimings: gossip.TestTimings(), Version: "v0",
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	defer func() {
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	}()
	if err := s.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	listens := s.peerListener.Addr().String()
	if s.twinAt(listens) {
		t.Error("the server reports itself as its twin")
	}
	asker := &Server{ctx: s.ctx, self: s.self, net: s.net, process: "another"}
	if !asker.twinAt(listens) {
		t.Error("the server does not find another process with its id")
	}
}
