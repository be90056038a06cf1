package inproc

import (
	"testing"

	"github.com/spexio/spex/cluster"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Three of five disks are lost. As the manual and spex recover say, the groups are recovered on one node, and the other remaining
// node starts with its old data.
func TestTheRemainingNodesRejoinAfterARecovery(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 5, Shards: 1, Replicas: 5})
		r := newRally(t, c.Client())
		r.play(t, c.Client())
		awaitAgreement(t, c, 0)
		var lost []string
		for _, n := range c.Status(0).GetNodes() {
			if c.Node(n.GetId()) >= 2 {
				lost = append(lost, n.GetId())
			}
		}
		c.Partition()
		for node := range 5 {
			c.MustStop(node)
		}
		c.Heal()
		if _, done, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: c.dirs[0]}); err != nil || len(done) != 2 {
			t.Fatalf("%d groups are recovered: %v", len(done), err)
		}
		c.Launch(1)
		c.Launch(0)
		c.AwaitReady(0)
		for _, id := range lost {
			if _, err := c.Client(0).SetNodeState(testContext(t), id, spexv1.NodeState_NODE_STATE_REMOVED); err != nil {
				t.Fatal(err)
			}
		}
		c.AwaitReady(1)
		r.play(t, c.Client(0))
		r.play(t, c.Client(1))
		r.checkHistories(t, c.Client(0))
		r.checkHistories(t, c.Client(1))
	})
}
