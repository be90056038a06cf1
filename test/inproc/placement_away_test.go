package inproc

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDecommissionsDoNotWaitForAStoppedNode: two nodes are decommissioned, and a node that gets one of
// their replicas stops. Another node takes the copy, long before the stopped node counts as dead.
func TestDecommissionsDoNotWaitForAStoppedNode(t *testing.T) {
	inBubble(t, testDecommissionsDoNotWaitForAStoppedNode)
}

func testDecommissionsDoNotWaitForAStoppedNode(t *testing.T) {
	long.Only(t)
	c := Start(t, Options{Nodes: 6, Shards: 6, Configure: func(_ int, cfg *server.Config) {
		cfg.Placement.Stabilise = 20 * time.Second // the copies are not complete when the node stops
	}})
	ctx := testContext(t)
	for _, leaving := range []string{"n0", "n1"} {
		if err := setNodeState(ctx, c.Server(2).Node(), leaving, spexv1.NodeState_NODE_STATE_DECOMMISSIONING); err != nil {
			t.Fatal(err)
		}
	}
	Eventually(t, "the last node to get a copy", func() bool {
		return slices.ContainsFunc(c.Status(2).GetShards(), func(s *spexv1.ShardStatus) bool {
			return slices.ContainsFunc(s.GetReplicas(), func(r *spexv1.ReplicaStatus) bool { return r.GetNodeName() == "n5" && !r.GetVoter() })
		})
	})
	c.MustStop(5)
	awaitSettled(t, c, 2, "the cluster to forget both nodes", func(st *spexv1.GetStatusResponse) bool {
		return !slices.ContainsFunc(st.GetNodes(), func(n *spexv1.NodeStatus) bool { return n.GetName() == "n0" || n.GetName() == "n1" })
	})
}
