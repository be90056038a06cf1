package cluster

import (
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// Routes returns the shard of each slot, and the leaders that this node knows. It returns nil while
// the node does not have the catalog.
func (n *Node) Routes() *spexv1.Routes {
	ranges := n.slotRanges()
	if ranges == nil {
		return nil
	}
	routes := &spexv1.Routes{Ranges: ranges}
	for id := range n.catalog.machine.Cluster().Shards {
		address := ""
		if node, ok := n.catalog.machine.Node(n.router.leaderOf(id + 1)); ok {
			address = node.GetClientAddress()
		}
		routes.Leaders = append(routes.Leaders, address)
	}
	return routes
}

// slotRanges returns the shard of each slot, which never changes, or nil while the node does not have
// the catalog.
func (n *Node) slotRanges() []*spexv1.SlotRange {
	if known := n.ranges.Load(); known != nil {
		return *known
	}
	var ranges []*spexv1.SlotRange
	for slot := range ring.Slots {
		id := n.catalog.machine.ShardOf(slot)
		if id == 0 {
			return nil
		}
		if k := len(ranges); k == 0 || ranges[k-1].Shard != id {
			ranges = append(ranges, &spexv1.SlotRange{FirstSlot: uint32(slot), Shard: id})
		}
	}
	n.ranges.Store(&ranges)
	return ranges
}

// RoutesChanged returns a channel that is closed when a leader may have changed.
func (n *Node) RoutesChanged() <-chan struct{} { return n.cfg.Hints.Changed() }
