package cluster

import (
	"context"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

// GetShards returns the shards with their slots, and the splits that are still to come.
func (n *Node) GetShards(ctx context.Context, _ *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	layout := layoutMessage(n.catalog.machine.Layout())
	if leader, known := n.catalog.group.Leader(); known && len(layout.GetSplits()) > 0 && !layout.GetSplits()[0].GetBegun() {
		ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
		defer cancel()
		layout.Waiting = n.asker.Node(ctx, leader, &peerv1.StatusRequest{Groups: []uint32{store.CatalogGroup}}).GetSplitWait()
	}
	return &spexv1.GetShardsResponse{Layout: layout}, nil
}

// SetShards sets how many shards the cluster should have. It does not wait for the splits. It refuses if a node is not
// fit for them.
func (n *Node) SetShards(ctx context.Context, req *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	if err := n.catalog.machine.CheckShards(req.GetShards()); err != nil {
		return nil, err
	}
	layout := n.catalog.machine.Layout()
	more := req.GetShards() > layout.Wanted // to ask for the same again, or for fewer, is never refused
	layout.Wanted = req.GetShards()
	wait, unfit := n.placer.Foresee(ctx, layout)
	if unfit != nil && more {
		return nil, unfit
	}
	resp := &spexv1.SetShardsResponse{}
	if !req.GetDryRun() {
		res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetShards{SetShards: &statev1.SetShards{Shards: req.GetShards()}}})
		if err != nil {
			return nil, err
		}
		layout, resp.Changed = n.catalog.machine.Layout(), res.Changed
	}
	resp.Layout = layoutMessage(layout)
	resp.Layout.Waiting = wait
	return resp, nil
}

func layoutMessage(l catalog.Layout) *spexv1.ShardLayout {
	m := &spexv1.ShardLayout{Wanted: l.Wanted}
	for i, s := range l.Slots {
		m.Shards = append(m.Shards, &spexv1.ShardSlots{Shard: uint32(i + 1), FirstSlot: s.First, LastSlot: s.End - 1})
	}
	for _, s := range l.Splits {
		m.Shards[s.GetChild()-1].Parent = s.GetParent()
	}
	add := func(s *statev1.Split) {
		m.Splits = append(m.Splits, &spexv1.ShardSplit{Parent: s.GetParent(), Child: s.GetChild(), FirstSlot: s.GetFirst(), LastSlot: s.GetEnd() - 1, Begun: s == l.Splitting})
	}
	if s := l.Splitting; s != nil {
		add(s)
		l.Slots[s.GetParent()-1].End = s.GetFirst()
		l.Slots = append(l.Slots, machine.ChildSlots(s))
	}
	splits, after := fsm.PlanSplits(l.Slots, l.Wanted)
	for _, s := range splits {
		add(s)
	}
	m.FewestSlots = machine.AllSlots().End
	for _, s := range after {
		m.FewestSlots, m.MostSlots = min(m.FewestSlots, uint32(s.Len())), max(m.MostSlots, uint32(s.Len()))
	}
	return m
}
