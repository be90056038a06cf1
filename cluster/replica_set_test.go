package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/shard/store"
)

// While a node reads the files of one shard, which may take long, it answers for the others.
func TestOpeningAShardDoesNotLockTheNode(t *testing.T) {
	set := newReplicaSet(replicaNode{cfg: &NodeConfig{}})
	st, err := store.Open(t.TempDir(), store.Options{NodeID: "n1", ClusterID: "c1", Middleware: func(_ uint32, logs raft.LogStore) raft.LogStore {
		if !set.mu.TryLock() {
			t.Error("the node is locked while it opens a shard")
			return logs
		}
		set.mu.Unlock()
		return logs
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = st.Close() }()
	set.node.cfg.Store = st
	for range 2 {
		if _, err := set.openStores(7); err != nil || set.stores[7] == nil {
			t.Fatal(err)
		}
	}
}
