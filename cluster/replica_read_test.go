package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/kv"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// leadingGroup is a group that leads, and does nothing else.
type leadingGroup struct{ group }

func (leadingGroup) Leading() (uint64, bool) { return 1, true }

// TestAStaleReadLeavesAReplicaThatCannotRead: it goes to another one, and fails if there is none.
func TestAStaleReadLeavesAReplicaThatCannotRead(t *testing.T) {
	elsewhere := &spexv1.GetInstanceResponse{Instance: &spexv1.Instance{Id: "o-1"}}
	for _, tc := range []struct {
		replicas []string
		want     typesv1.Reason
	}{{[]string{"a", "b"}, typesv1.Reason_REASON_UNSPECIFIED}, {[]string{"a"}, typesv1.Reason_REASON_UNAVAILABLE}} {
		peers := cannedPeers{response: &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Get{Get: elsewhere}}}
		n := newNode(NodeConfig{Self: &statev1.Node{Id: "a"}, Peers: peers, groups: reachGroups{}})
		defer n.stop()
		formCatalog(t, n, tc.replicas...)
		store := kv.NewMemory()
		machine, err := fsm.OpenShard(store, 0)
		if err != nil {
			t.Fatal(err)
		}
		n.replicas[1] = &replica{id: 1, node: n, machine: machine, group: leadingGroup{}}
		req := &spexv1.GetInstanceRequest{Namespace: "default", Id: "o-1", Consistency: spexv1.Consistency_CONSISTENCY_STALE}
		if _, err := n.GetInstance(t.Context(), req); fsm.ReasonOf(err) != typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND {
			t.Fatalf("while its own replica can read: %v", err)
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		if resp, err := n.GetInstance(t.Context(), req); fsm.ReasonOf(err) != tc.want || err == nil && resp != elsewhere {
			t.Errorf("with the replicas %v: %v, %v", tc.replicas, resp, err)
		}
	}
}
