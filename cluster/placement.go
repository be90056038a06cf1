package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/placer"
	"github.com/spexio/spex/cluster/internal/plan"
)

// Defaults and bounds of the settings of placement.
const (
	// DefaultPlaceEvery is how often the leader of the catalog looks for replicas to move.
	DefaultPlaceEvery = time.Second
	// DefaultStabilise is how long a new replica must keep up before it gets a vote.
	DefaultStabilise = 10 * time.Second
	// DefaultPlaceConcurrent is how many groups may change at the same time.
	DefaultPlaceConcurrent = 4
)

// PlacementTiming is how fast placement works. The zero value of a field means its default.
type PlacementTiming struct {
	// Every is the interval between two rounds of placement.
	Every time.Duration
	// Stabilise is how long a new replica must keep up with its leader, without a
	// break, before it gets a vote.
	Stabilise time.Duration
	// Concurrent bounds how many groups may change at the same time.
	Concurrent int
}

func (t PlacementTiming) withDefaults() PlacementTiming {
	if t.Every == 0 {
		t.Every = DefaultPlaceEvery
	}
	if t.Stabilise == 0 {
		t.Stabilise = DefaultStabilise
	}
	if t.Concurrent == 0 {
		t.Concurrent = DefaultPlaceConcurrent
	}
	return t
}

// placerLoop moves replicas while this node leads the catalog, until ctx ends.
func (n *Node) placerLoop(ctx context.Context) {
	defer n.placer.Wait()
	n.catalog.whileLeading(ctx, leaderWork{every: n.cfg.Placement.withDefaults().Every, lead: n.placer.Round})
}

// stateByGossip returns enough of the cluster for placer.AdviseShards, without asking the nodes.
func (n *Node) stateByGossip() plan.State {
	alive := map[string]bool{n.cfg.Self.GetId(): true}
	for _, m := range n.cfg.Members() {
		alive[m.ID] = alive[m.ID] || m.Status == gossip.StatusAlive
	}
	catalog := n.catalog.machine
	state := plan.State{Settings: plan.Settings{Replicas: catalog.Placing().Replicas}}
	for _, node := range catalog.Nodes() {
		state.Nodes = append(state.Nodes, plan.Node{ID: node.GetId(), State: placer.NodeState(catalog.NodeState(node.GetId())), Alive: alive[node.GetId()]})
	}
	for _, p := range catalog.Placements() {
		state.Groups = append(state.Groups, plan.Group{ID: p.GetShard()})
	}
	return state
}
