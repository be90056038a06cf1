package placer

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/fsm/catalog"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// What this file tells about the placement leaves the memory of the loop as it is.

// State asks all nodes, and returns the cluster as the planner sees it.
func (p *Placer) State(ctx context.Context) plan.State {
	state, _, _ := p.gatherState(ctx)
	return state
}

// SplitWait returns what the next split waited for in the last round, or "".
func (p *Placer) SplitWait() string { return p.lastRound().splitWait.Why }

// Foresee returns what the first split of a layout would wait for, or "". unfit is not nil if a node is not fit for one
// of the splits.
func (p *Placer) Foresee(ctx context.Context, layout catalog.Layout) (wait string, unfit error) {
	state, _, seen := p.gatherState(ctx)
	_, waiting := nextSplit(layout, state, seen)
	return waiting.Why, checkSplitsFit(layout, state, seen)
}

// Plan returns the changes that are under way, those that are planned, and what waits.
func (p *Placer) Plan(ctx context.Context) *peerv1.PlacementResponse {
	state, running, seen := p.gatherState(ctx)
	p.transfers.mark(state.Nodes, time.Now())
	next, waiting := plan.Next(state)
	if _, wait, _ := p.growth(state, p.lastRound().calm); wait != "" {
		waiting = append(waiting, plan.Waiting{Why: wait})
	}
	if _, wait := nextSplit(p.node.Catalog.Layout(), state, seen); wait.Why != "" {
		waiting = append(waiting, wait)
	}
	waiting = append(waiting, seen.stuckReplicas(state)...)
	resp := &peerv1.PlacementResponse{
		Steps: changesProto(plan.Steps(state)), Next: changesProto(next), Running: changesProto(running),
		Paused: state.Settings.Paused, Replicas: uint32(state.Settings.Replicas), DeadAfterNanos: int64(state.Settings.DeadAfter),
	}
	for _, w := range waiting {
		resp.Waiting = append(resp.Waiting, &peerv1.PlacementWait{Group: w.Group, Node: w.Node, Why: w.Why})
	}
	return resp
}

func changesProto(list []plan.Change) []*peerv1.PlacementChange {
	var out []*peerv1.PlacementChange
	for _, c := range list {
		out = append(out, &peerv1.PlacementChange{Kind: int32(c.Kind), Group: c.Group, Node: c.Node, From: c.From, Why: c.Why})
	}
	return out
}
