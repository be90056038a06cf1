package placer

import (
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// splitLag is by how many entries a replica may be behind when a split of its shard begins.
const splitLag = 256

// newestFilesBytes is more than the files of a state take that its usual compactions rewrite.
const newestFilesBytes = 1 << 30

// nextSplit returns the split that may begin now, or else what it waits for. It returns neither if no split is due.
//
// No other split takes the turn of one that must wait. So a catalog that was recovered, and has forgotten a split, gives the id of
// the child to the same slots again.
func nextSplit(layout catalog.Layout, state plan.State, seen memory) (*statev1.Split, plan.Waiting) {
	next := fsm.NextSplits(layout.Slots, layout.Wanted)
	if layout.Splitting != nil || len(next) == 0 {
		return nil, plan.Waiting{}
	}
	g := groupOf(state, next[0].GetParent())
	node, why := splitObstacle(state, g, seen)
	if why == "" {
		return next[0], plan.Waiting{}
	}
	if node != "" {
		why = labelIn(state, node) + " " + why
	}
	return nil, plan.Waiting{Group: g.ID, Node: node, Why: fmt.Sprintf("the split of shard %d waits: %s", g.ID, why)}
}

// splitObstacle returns what keeps a shard from splitting, or "". If a node does, why continues its name. A replica that misses
// a split may pass it by a copy, which leaves the child with one replica fewer for a while.
func splitObstacle(state plan.State, g plan.Group, seen memory) (node, why string) {
	if g.Leader == "" {
		return "", "it has no leader"
	}
	lead := seen.facts.Of(g.Leader, g.ID)
	for _, r := range g.Replicas {
		switch l := route.Laggard(lead, seen.facts.Of(r.Node, g.ID), r.Node); {
		case !r.Reachable:
			return r.Node, "is away: start it, or replace it if it is lost"
		case l != nil:
			return r.Node, "is behind: " + l.GetWhy()
		case r.Applied+splitLag < g.Commit:
			return r.Node, fmt.Sprintf("is %d entries behind", g.Commit-r.Applied)
		}
	}
	if g.Busy {
		return "", "its replicas are being moved"
	}
	for _, n := range state.Nodes {
		if !slices.Contains(g.Placed, n.ID) {
			continue
		}
		need := splitBytes(seen.facts.Of(n.ID, g.ID).GetStateBytes())
		held := 0
		for _, other := range state.Groups {
			if s := seen.facts.Of(n.ID, other.ID); s.GetUnsweptBytes() > 0 { // it may still write as much as it holds, before it has swept
				need += s.GetStateBytes()
			}
			if other.ID != store.CatalogGroup && slices.Contains(other.Placed, n.ID) {
				held++
			}
		}
		if err := seen.checkFiles(n.ID, held+1); err != nil {
			return n.ID, "could not start again after it: " + err.Error()
		}
		if room, watched := seen.room[n.ID]; n.Short {
			return n.ID, "has too little room on its disk"
		} else if watched && room < need {
			return n.ID, fmt.Sprintf("needs %s of disk space for it, and has %s", wording.Bytes(need), wording.Bytes(room))
		}
	}
	return "", ""
}

// splitBytes returns how much disk space the split of a state of this size may take for a while. The halves begin with the same
// files, which stay until both have rewritten their own part. Before that, each may rewrite the newest files whole.
func splitBytes(state uint64) uint64 { return state + min(state, newestFilesBytes) + replicaBytes }

// checkFiles returns an error if a node may not open enough files for so many replicas.
func (m memory) checkFiles(node string, replicas int) error {
	if limit, known := m.files[node]; known {
		return limit.Check(replicas)
	}
	return nil
}

// checkSplitsFit refuses a number of shards if a node lacks the disk space for a split on the way there, or the open files for an even
// share of the replicas.
func checkSplitsFit(layout catalog.Layout, state plan.State, seen memory) error {
	splits, _ := fsm.PlanSplits(layout.Slots, layout.Wanted)
	if len(splits) == 0 {
		return nil
	}
	for _, n := range state.Nodes {
		share := int(layout.Wanted) * min(state.Settings.Replicas, len(state.Nodes)) / len(state.Nodes)
		if err := seen.checkFiles(n.ID, share); err != nil {
			return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "with %d shards, %s could not start again: %v. Nothing is changed", layout.Wanted, labelIn(state, n.ID), err)
		}
	}
	for _, s := range splits {
		for _, node := range groupOf(state, s.GetParent()).Placed { // none for a shard that an earlier split makes, which is smaller
			replica := seen.facts.Of(node, s.GetParent())
			need := splitBytes(replica.GetStateBytes() - replica.GetUnsweptBytes())
			if room, watched := seen.room[node]; watched && room < need {
				return refusal.Errorf(typesv1.Reason_REASON_DISK_SPACE,
					"to split shard %d, %s needs %s of disk space for a while, and has %s before it refuses writes: enlarge the disk, or delete instances. Nothing is changed",
					s.GetParent(), labelIn(state, node), wording.Bytes(need), wording.Bytes(room))
			}
		}
	}
	return nil
}

// split begins a split, and reports whether it did. The leader of the parent does the work. Moves wait meanwhile, since they
// would copy shards that are about to shrink, but not for a split that takes long.
func (p *Placer) split(ctx context.Context, s *statev1.Split) (begun bool) {
	catalog := p.node.Catalog
	ctx, cancel := context.WithTimeout(ctx, p.node.Budget)
	defer cancel()
	if err := p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_BeginSplit{BeginSplit: s}}); err != nil {
		p.node.Log.Info("could not begin to split a shard yet; the node tries again", "shard", s.GetParent(), "error", err)
		return false
	}
	p.node.Log.Info("the cluster begins to split a shard", "shard", s.GetParent(), "new_shard", s.GetChild(), "wanted_shards", catalog.Layout().Wanted)
	failpoint.Hit("cluster/split-begun")
	_ = p.node.Await(ctx, func() (bool, error) { return catalog.Splitting() == nil, nil }) // later rounds see how far it is
	return true
}

// mayRepair reports whether changes may make up for a lost node. They come before splits.
func mayRepair(state plan.State, next []plan.Change) bool {
	return len(next) > 0 && slices.ContainsFunc(state.Nodes, func(n plan.Node) bool { return !n.Alive })
}
