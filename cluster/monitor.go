package cluster

import (
	"context"
	"sync"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// Holders returns the holders of tokens and certificates, as this node knows them.
func (n *Node) Holders() []auth.Holder { return n.catalog.machine.Holders() }

// ShardCount returns how many shards the cluster has, and 0 before this node has the catalog.
func (n *Node) ShardCount() int { return len(n.catalog.machine.Placements()) }

// SpecDeleted reports whether a version of a specification was deleted, also if its name is in use again. Version 0
// means the newest one. A specification that this node does not know counts as deleted.
func (n *Node) SpecDeleted(key machine.SpecKey) bool {
	newest, ok := n.catalog.machine.Spec(key.Namespace, key.Name, 0)
	if !ok {
		return true
	}
	return key.Version != 0 && key.Version < newest.Key.Version && key.Version < n.catalog.machine.FirstVersion(newest.Key)
}

// LeadersApplied returns, for the groups that this node follows, the log index that the leader has applied. It calls
// each leading node once, and leaves out those that have not responded when ctx ends.
//
// A follower cannot tell this by itself: its commit index ends with the entries that have reached it.
func (n *Node) LeadersApplied(ctx context.Context) map[uint32]uint64 {
	led := map[string][]uint32{}
	for _, g := range n.host.Groups() {
		if leader, known := g.Leader(); known && leader != n.cfg.Self.GetId() {
			led[leader] = append(led[leader], g.ID())
		}
	}
	var calls panics.Group
	var mu sync.Mutex // guards applied
	applied := map[uint32]uint64{}
	for leader, groups := range led {
		calls.Go(func() {
			resp, err := n.cfg.Peers.Status(ctx, leader, &peerv1.StatusRequest{Groups: groups})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, g := range resp.GetGroups() {
				applied[g.GetGroup()] = max(applied[g.GetGroup()], g.GetAppliedIndex())
			}
		})
	}
	calls.Wait()
	return applied
}
