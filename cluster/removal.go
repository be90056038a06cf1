package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// belongEvery is how often a node checks whether it still belongs to the cluster.
const belongEvery = 5 * time.Second

// removalLoop finds out whether the cluster has removed this node. No other node reports a
// removal: a node that was removed from the catalog's group receives nothing more from the
// group. So this node asks the others if, as far as it knows, it is not a member of the
// group, or if it knows no leader of the group.
func (n *Node) removalLoop(ctx context.Context) {
	ticker := time.NewTicker(belongEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		voters, nonvoters := n.catalog.group.Members()
		self := n.cfg.Self.GetId()
		_, led := n.catalog.group.Leader()
		if n.catalog.machine.NodeState(self) == statev1.NodeState_NODE_STATE_GONE {
			err := refusal.Errorf(typesv1.Reason_REASON_NODE_REMOVED, "the node %s was removed from the cluster", self)
			n.log.Error("the cluster has removed this node: its server can be stopped, and its data directory deleted")
			n.cfg.OnRemoved(err)
			return
		}
		// The catalog may not show a removal here: the node may have been removed before it
		// ever received the catalog.
		if led && (slices.Contains(voters, self) || slices.Contains(nonvoters, self)) {
			continue
		}
		call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
		_, err := n.catalog.send(call, n.registration())
		cancel()
		if refusal.ReasonOf(err) == typesv1.Reason_REASON_NODE_REMOVED {
			n.log.Error("the cluster has removed this node: its server can be stopped, and its data directory deleted", "error", err)
			n.cfg.OnRemoved(err)
			return
		}
	}
}

// registration returns the command that records this node's present addresses and zone in the catalog.
func (n *Node) registration() *statev1.Command { return registrationOf(n.listing()) }

// registrationOf returns the command that lists a node in the catalog.
func registrationOf(node *statev1.Node) *statev1.Command {
	return &statev1.Command{Principal: "node/" + node.GetId(), Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{Node: node}}}
}
