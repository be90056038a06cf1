package cluster

import (
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Routes returns the shard of each slot, and the leaders that this node knows. It returns nil while
// the node does not have the catalog.
func (n *Node) Routes() *spexv1.Routes {
	ranges := n.router.SlotRanges()
	if ranges == nil {
		return nil
	}
	routes := &spexv1.Routes{Ranges: ranges}
	for id := range uint32(len(ranges)) {
		address := ""
		if node, ok := n.catalog.machine.Node(n.router.LeaderOf(id + 1)); ok {
			address = node.GetClientAddress()
		}
		routes.Leaders = append(routes.Leaders, address)
	}
	return routes
}

// RoutesChanged returns a channel that is closed when a leader may have changed. A split needs no
// signal: the child has the leader of its parent at first, and a step that has to be passed on renews the routes.
func (n *Node) RoutesChanged() <-chan struct{} { return n.cfg.Hints.Changed() }
