package cluster

import (
	"context"

	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// GetShards returns the shards with their slots, and the splits that are still to come.
func (n *Node) GetShards(ctx context.Context, _ *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return &spexv1.GetShardsResponse{Layout: layoutMessage(n.catalog.machine.Layout())}, nil
}

// SetShards sets how many shards the cluster should have. It does not wait for the splits.
func (n *Node) SetShards(ctx context.Context, req *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error) {
	// The catalog checks again. But a node of an earlier release would halt at the command.
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	if err := n.catalog.machine.CheckShards(req.GetShards()); err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		layout := n.catalog.machine.Layout()
		layout.Wanted = req.GetShards()
		return &spexv1.SetShardsResponse{Layout: layoutMessage(layout)}, nil
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetShards{SetShards: &statev1.SetShards{Shards: req.GetShards()}}})
	if err != nil {
		return nil, err
	}
	return &spexv1.SetShardsResponse{Layout: layoutMessage(n.catalog.machine.Layout()), Changed: res.Changed}, nil
}

func layoutMessage(l fsm.Layout) *spexv1.ShardLayout {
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
		l.Slots = append(l.Slots, fsm.ChildSlots(s))
	}
	splits, after := fsm.PlanSplits(l.Slots, l.Wanted)
	for _, s := range splits {
		add(s)
	}
	m.FewestSlots = fsm.AllSlots().End
	for _, s := range after {
		m.FewestSlots, m.MostSlots = min(m.FewestSlots, uint32(s.Len())), max(m.MostSlots, uint32(s.Len()))
	}
	return m
}
