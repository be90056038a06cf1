package catalog

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// newSplittable returns a catalog with one formed shard that should have two.
func newSplittable(t *testing.T) (*log, *Catalog) {
	l, c := newFormed(t, 1)
	l.Do(&statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: 1}}})
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, machinetest.SetShardsCommand(2))
	l.Do(machinetest.RegisterCommand(&statev1.Node{Id: "n1", FeatureLevel: feature.Split}))
	l.Do(&statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: feature.Split}}})
	l.Refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	l.Do(machinetest.SetShardsCommand(2))
	return l, c
}

func TestCatalogPublishesAChild(t *testing.T) {
	l, c := newSplittable(t)
	l.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, machinetest.SetShardsCommand(ring.MaxShards+1))
	l.Do(machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	l.Do(machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	if err := c.Restore(bytes.NewReader(machinetest.Dump(t, c))); err != nil {
		t.Fatal(err)
	}
	if err := l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, machinetest.SetShardsCommand(1)); !strings.Contains(err.Message, "spex backup") || !strings.Contains(err.Message, "spex restore") {
		t.Errorf("the refusal of fewer shards says %q", err.Message)
	}
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, &statev1.Command{Kind: &statev1.Command_BeginRestore{BeginRestore: &statev1.Restore{}}})
	l.Refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, &statev1.Command{Kind: &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: 1, Node: "n1"}}})
	if p := c.Placement(2); c.ShardOf(1) != 1 || p.GetFormed() || len(p.GetReplicas()) != 1 {
		t.Fatalf("during the split, slot 1 is in shard %d, and the child has %v", c.ShardOf(1), p)
	}
	l.Do(machinetest.FinishSplitCommand(machinetest.AllButOneSlot()))
	l.Do(machinetest.FinishSplitCommand(machinetest.AllButOneSlot()))
	l.Refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	if err := c.Restore(bytes.NewReader(machinetest.Dump(t, c))); err != nil {
		t.Fatal(err)
	}
	got := c.Layout()
	if !slices.Equal(got.Slots, []machine.Slots{{First: 0, End: 1}, {First: 1, End: ring.Slots}}) || got.Splitting != nil || c.ShardOf(1) != 2 || !c.Placement(2).GetFormed() ||
		c.Origin(1) != nil || c.Origin(2).GetParent() != 1 || c.FirstSlots(1) != machine.AllSlots() || c.FirstSlots(2) != got.Slots[1] {
		t.Fatalf("after the split: %+v", got)
	}
}

// The parent's word counts for the child only if the catalog had it before the split began.
func TestAcknowledgementsCountTheChild(t *testing.T) {
	l, c := newSplittable(t)
	seal := machinetest.ChangeModeCommand(orderKey, sealing, time.Hour, 0)
	erase := &statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Namespace: "default"}}}
	revision, erasure := l.Do(seal).(*Result).Version, l.Do(erase).(*Result).Version
	confirm := func(shard uint32, wantDone bool) {
		t.Helper()
		cmd := machinetest.ReportCommand(shard, nil, &statev1.ModelAcknowledgement{Spec: orderKey.Proto(), ModeRevision: revision})
		cmd.GetReportShard().Erasure = erasure
		l.Do(cmd)
		if m, _ := c.Model(orderKey); (m.Mode == sealed) != wantDone || (c.Erased().Number == erasure) != wantDone {
			t.Fatalf("after shard %d, the model is %s, and erasure %d has finished", shard, m.Mode, c.Erased().Number)
		}
	}
	l.Do(machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	confirm(1, false)
	confirm(2, false)
	l.Do(machinetest.FinishSplitCommand(machinetest.AllButOneSlot()))
	confirm(1, false)

	second := &statev1.Split{Parent: 2, Child: 3, ParentFirst: 1, First: 2, End: ring.Slots, Voters: []string{"n1"}}
	l.Do(machinetest.SetShardsCommand(3))
	l.Do(machinetest.BeginSplitCommand(second))
	l.Do(machinetest.FinishSplitCommand(second))
	confirm(2, false)

	third := &statev1.Split{Parent: 2, Child: 4, ParentFirst: 1, First: 2, End: 2}
	l.Do(machinetest.SetShardsCommand(4))
	l.Refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, machinetest.BeginSplitCommand(third)) // one slot cannot be split
	confirm(3, true)
}

func TestChildInheritsAcknowledgements(t *testing.T) {
	l, c := newSplittable(t)
	m, _ := c.Model(orderKey)
	l.Do(machinetest.ReportCommand(1, nil, &statev1.ModelAcknowledgement{Spec: orderKey.Proto(), ModeRevision: m.ModeRevision}))
	l.Do(machinetest.BeginSplitCommand(machinetest.AllButOneSlot()))
	l.Do(machinetest.FinishSplitCommand(machinetest.AllButOneSlot()))
	if m, _ = c.Model(orderKey); !slices.Equal(m.Acknowledged, []uint32{1, 2}) {
		t.Fatalf("the shards %v have acknowledged the mode", m.Acknowledged)
	}
}
