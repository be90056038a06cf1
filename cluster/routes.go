package cluster

import (
	"cmp"
	"slices"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Routes returns the shard of each slot, and the leaders that this node knows. It returns nil while
// the node does not have the catalog.
func (n *Node) Routes() *spexv1.Routes {
	ranges := n.slotRanges()
	if ranges == nil {
		return nil
	}
	routes := &spexv1.Routes{Ranges: ranges}
	for id := range uint32(len(ranges)) {
		address := ""
		if node, ok := n.catalog.machine.Node(n.router.leaderOf(id + 1)); ok {
			address = node.GetClientAddress()
		}
		routes.Leaders = append(routes.Leaders, address)
	}
	return routes
}

// slotRanges returns the slots of each shard in the order of the slots, or nil while the node does not have the catalog.
// They change only with the number of shards.
func (n *Node) slotRanges() []*spexv1.SlotRange {
	if known := n.ranges.Load(); known != nil && len(*known) == int(n.catalog.machine.Cluster().Shards) {
		return *known
	}
	var ranges []*spexv1.SlotRange
	for i, slots := range n.catalog.machine.Layout().Slots {
		ranges = append(ranges, &spexv1.SlotRange{FirstSlot: slots.First, Shard: uint32(i + 1)})
	}
	slices.SortFunc(ranges, func(a, b *spexv1.SlotRange) int { return cmp.Compare(a.GetFirstSlot(), b.GetFirstSlot()) })
	n.ranges.Store(&ranges)
	return ranges
}

// RoutesChanged returns a channel that is closed when a leader may have changed. A split needs no
// signal: the child has the leader of its parent at first, and a step that has to be passed on renews the routes.
func (n *Node) RoutesChanged() <-chan struct{} { return n.cfg.Hints.Changed() }
