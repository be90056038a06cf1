package fsm

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

func TestPlanSplits(t *testing.T) {
	for _, c := range []struct {
		way          []uint32
		fewest, most int
	}{
		{[]uint32{6, 6}, 2730, 2731},
		{[]uint32{6, 24}, 682, 683},
		{[]uint32{6, 18}, 910, 911},
		{[]uint32{6, 7}, 1365, 2731},
		{[]uint32{6, 15}, 910, 1366},
		{[]uint32{6, 9, 12}, 1365, 1366},
		{[]uint32{1, 7}, 2340, 2341},
		{[]uint32{16, 128}, 128, 128},
	} {
		table, _ := ring.NewSlotTable(int(c.way[0]))
		var slots []Slots
		for _, r := range table.Ranges() {
			slots = append(slots, Slots{uint32(r.First), uint32(r.Last) + 1})
		}
		for _, wanted := range c.way[1:] {
			_, slots = PlanSplits(slots, wanted)
		}
		var sizes []int
		owners := make([]int, ring.Slots)
		for _, s := range slots {
			sizes = append(sizes, s.Len())
			for i := range s.Len() {
				owners[int(s.First)+i]++
			}
		}
		if len(slots) != int(slices.Max(c.way)) || slices.Min(sizes) != c.fewest || slices.Max(sizes) != c.most || slices.Min(owners) != 1 || slices.Max(owners) != 1 {
			t.Errorf("%v gives the shards %v, want sizes of %d to %d with each slot once", c.way, slots, c.fewest, c.most)
		}
	}
}

// allButOneSlot returns a split that leaves shard 1 only the first slot.
func allButOneSlot() *statev1.Split {
	return &statev1.Split{Parent: 1, Child: 2, First: 1, End: ring.Slots, Voters: []string{"n1"}}
}

func TestShardRefusesSplitsThatDoNotFit(t *testing.T) {
	old, _ := newOldOrders(t, learning)
	old.refused(typesv1.Reason_REASON_FEATURE_LEVEL, splitCommand(allButOneSlot()))

	l, s := newOrders(t, learning)
	l.refused(typesv1.Reason_REASON_INVALID_ARGUMENT, splitCommand(&statev1.Split{Parent: 1, Child: 2, End: ring.Slots}))
	l.do(splitCommand(allButOneSlot()))
	if _, err := s.Apply(l.index+1, encode(t, l.now)); !errors.Is(err, errUndivided) {
		t.Fatalf("an entry before Divide: %v", err)
	}
	divided(t, s)
	l.do(splitCommand(allButOneSlot()))
	if s.Dividing() != nil || len(s.Splits()) != 1 {
		t.Fatalf("a repeated split has divided the shard again: %v", s.Splits())
	}
	l.refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, splitCommand(&statev1.Split{Parent: 1, Child: 3, First: 9, End: ring.Slots}))
}

// What a shard has learned judges the steps of both halves, and only the parent hands it over.
func TestChildKnowsWhatItsParentLearned(t *testing.T) {
	l, parent := newOrders(t, learning)
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.do(stepCommand(key1, "pay", "paid", &statev1.Step{}))
	l.do(splitCommand(allButOneSlot()))
	child := divided(t, parent)
	if got := parent.Splits()[0]; got.GetIndex() != l.index || got.GetLastReport() != parent.LastReport() || !proto.Equal(got, child.Origin()) || child.LastReport() != 0 {
		t.Fatalf("the parent has %v at report %d, and the child %v at report %d", got, parent.LastReport(), child.Origin(), child.LastReport())
	}
	l.m = child
	l.do(initCommand(key2, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	if res := l.do(stepCommand(key2, "pay", "", &statev1.Step{})).(*StepResult); res.State != "paid" || child.Unsent(orderKey) || !parent.Unsent(orderKey) {
		t.Fatalf("the step leads to %q; the child has %v to hand over, and the parent %v", res.State, child.Outbox(9), parent.Outbox(9))
	}
}

func TestChildJudgesByTheVersionsOfItsParent(t *testing.T) {
	l, parent := newOrders(t, sealed, model.Init("new"))
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	first := l.do(stepCommand(key1, "pay", "paid", &statev1.Step{})).(*StepResult)
	l.do(verdictCommand(first.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: 1}))
	l.do(stepCommand(key1, "ship", "shipped", &statev1.Step{}))
	l.do(extendCommand(orderKey, inline(t, &statev1.ModelContent{FromVersion: 1, Version: 2, Transitions: []*statev1.VersionedTransition{{Transition: TransitionProto(payStep), Version: 2}}})))
	l.do(splitCommand(allButOneSlot()))
	child := divided(t, parent)
	cases := child.Cases(StepRef{}, 9)
	if len(cases) != 1 || parent.Stats().Awaiting != 0 {
		t.Fatalf("the child judges %v, and the parent %d steps", cases, parent.Stats().Awaiting)
	}
	e, _ := child.Evidence(orderKey, cases[0].ModelVersion, cases[0].PendingVersion)
	if !slices.Equal(e.Model, []model.Transition{model.Init("new")}) || !slices.Equal(e.Pending, []model.Transition{payStep}) {
		t.Fatalf("the child judges by the model %v with the pending %v", e.Model, e.Pending)
	}
}

// A cause that never comes could explain two forbidden steps that have left the history. Only the parent has counted them.
func TestASplitKeepsTheOrderOfPossibleDeviations(t *testing.T) {
	for _, tt := range []struct {
		level uint32
		split bool
		want  []string
	}{
		{feature.SortedWithdrawals, false, []string{"lock", "put"}},
		{feature.SortedWithdrawals, true, []string{"lock", "put"}},
		{feature.SortedWithdrawals - 1, false, []string{"lock", "put"}},
		{feature.SortedWithdrawals - 1, true, []string{"put", "lock"}},
	} {
		w := newTillsAt(t, tt.level, byName+"cause_timeout: 1h\nhistory_limit: 2\n")
		w.begin("t", "lock", "lock", "put", "unlock", "take", "take")
		if tt.split {
			w.do(splitCommand(allButOneSlot()))
			w.s = divided(t, w.s)
			w.m = w.s
		}
		effect := w.command("t", "take")
		effect.GetStep().After = []string{"lost"}
		w.do(effect)
		w.wait(2 * time.Hour)

		v, _ := w.s.Instance(Key{"default", "t"})
		var got []string
		for _, d := range v.PossibleDeviations() {
			got = append(got, d.GetTransition().GetAction())
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("level %d, split %t: got %v, want %v", tt.level, tt.split, got, tt.want)
		}
	}
}

func setShardsCommand(n uint32) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SetShards{SetShards: &statev1.SetShards{Shards: n}}}
}

func beginSplitCommand(s *statev1.Split) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_BeginSplit{BeginSplit: s}}
}

func finishSplitCommand(s *statev1.Split) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_FinishSplit{FinishSplit: s}}
}

// newSplittable returns a catalog with one formed shard that should have two.
func newSplittable(t *testing.T) (*log, *Catalog) {
	l, c := newFormed(t, 1)
	l.do(&statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: 1}}})
	l.refused(typesv1.Reason_REASON_FEATURE_LEVEL, setShardsCommand(2))
	l.do(registerCommand(&statev1.Node{Id: "n1", FeatureLevel: LevelSplit}))
	l.do(&statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: LevelSplit}}})
	l.refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, beginSplitCommand(allButOneSlot()))
	l.do(setShardsCommand(2))
	return l, c
}

func TestCatalogPublishesAChild(t *testing.T) {
	l, c := newSplittable(t)
	l.refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, setShardsCommand(ring.MaxShards+1))
	l.do(beginSplitCommand(allButOneSlot()))
	l.do(beginSplitCommand(allButOneSlot()))
	if err := c.Restore(bytes.NewReader(dump(t, c))); err != nil {
		t.Fatal(err)
	}
	if err := l.refused(typesv1.Reason_REASON_INVALID_ARGUMENT, setShardsCommand(1)); !strings.Contains(err.Message, "spex backup") || !strings.Contains(err.Message, "spex restore") {
		t.Errorf("the refusal of fewer shards says %q", err.Message)
	}
	l.refused(typesv1.Reason_REASON_UNAVAILABLE, &statev1.Command{Kind: &statev1.Command_BeginRestore{BeginRestore: &statev1.Restore{}}})
	l.refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, &statev1.Command{Kind: &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: 1, Node: "n1"}}})
	if p := c.Placement(2); c.ShardOf(1) != 1 || p.GetFormed() || len(p.GetReplicas()) != 1 {
		t.Fatalf("during the split, slot 1 is in shard %d, and the child has %v", c.ShardOf(1), p)
	}
	l.do(finishSplitCommand(allButOneSlot()))
	l.do(finishSplitCommand(allButOneSlot()))
	l.refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, beginSplitCommand(allButOneSlot()))
	if err := c.Restore(bytes.NewReader(dump(t, c))); err != nil {
		t.Fatal(err)
	}
	got := c.Layout()
	if !slices.Equal(got.Slots, []Slots{{0, 1}, {1, ring.Slots}}) || got.Splitting != nil || c.ShardOf(1) != 2 || !c.Placement(2).GetFormed() ||
		c.Origin(1) != nil || c.Origin(2).GetParent() != 1 || c.FirstSlots(1) != AllSlots() || c.FirstSlots(2) != got.Slots[1] {
		t.Fatalf("after the split: %+v", got)
	}
}

// The parent's word counts for the child only if the catalog had it before the split began.
func TestAcknowledgementsCountTheChild(t *testing.T) {
	l, c := newSplittable(t)
	seal := changeModeCommand(orderKey, sealing, time.Hour, 0)
	erase := &statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Namespace: "default"}}}
	revision, erasure := l.do(seal).(*CatalogResult).Version, l.do(erase).(*CatalogResult).Version
	confirm := func(shard uint32, wantDone bool) {
		t.Helper()
		cmd := reportCommand(shard, nil, &statev1.ModelAcknowledgement{Spec: orderKey.Proto(), ModeRevision: revision})
		cmd.GetReportShard().Erasure = erasure
		l.do(cmd)
		if m, _ := c.Model(orderKey); (m.Mode == sealed) != wantDone || (c.Erased().Number == erasure) != wantDone {
			t.Fatalf("after shard %d, the model is %s, and erasure %d has finished", shard, m.Mode, c.Erased().Number)
		}
	}
	l.do(beginSplitCommand(allButOneSlot()))
	confirm(1, false)
	confirm(2, false)
	l.do(finishSplitCommand(allButOneSlot()))
	confirm(1, false)

	second := &statev1.Split{Parent: 2, Child: 3, ParentFirst: 1, First: 2, End: ring.Slots, Voters: []string{"n1"}}
	l.do(setShardsCommand(3))
	l.do(beginSplitCommand(second))
	l.do(finishSplitCommand(second))
	confirm(2, false)

	third := &statev1.Split{Parent: 2, Child: 4, ParentFirst: 1, First: 2, End: 2}
	l.do(setShardsCommand(4))
	l.refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, beginSplitCommand(third)) // one slot cannot be split
	confirm(3, true)
}

func TestChildInheritsAcknowledgements(t *testing.T) {
	l, c := newSplittable(t)
	m, _ := c.Model(orderKey)
	l.do(reportCommand(1, nil, &statev1.ModelAcknowledgement{Spec: orderKey.Proto(), ModeRevision: m.ModeRevision}))
	l.do(beginSplitCommand(allButOneSlot()))
	l.do(finishSplitCommand(allButOneSlot()))
	if m, _ = c.Model(orderKey); !slices.Equal(m.Acknowledged, []uint32{1, 2}) {
		t.Fatalf("the shards %v have acknowledged the mode", m.Acknowledged)
	}
}

// A watch reads a child once it has passed the parent's reports up to the split, as the catalog has their number.
func TestARepeatedSplitSkipsTheReportsThatWereLost(t *testing.T) {
	l, s := newOrders(t, learning)
	split := allButOneSlot()
	split.LastReport = 70
	l.do(splitCommand(split))
	if err := s.Divide(split.GetParent()); err != nil || s.LastReport() != 70 {
		t.Errorf("the last report is %d: %v", s.LastReport(), err)
	}
}
