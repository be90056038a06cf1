package fsm

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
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
			slots = append(slots, Slots{First: uint32(r.First), End: uint32(r.Last) + 1})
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

func TestShardRefusesSplitsThatDoNotFit(t *testing.T) {
	old, _ := newOldOrders(t, learning)
	old.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, machinetest.SplitCommand(machinetest.AllButOneSlot()))

	l, s := newOrders(t, learning)
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, machinetest.SplitCommand(&statev1.Split{Parent: 1, Child: 2, End: ring.Slots}))
	l.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
	if _, err := s.Apply(l.Index+1, machinetest.Encode(t, l.Now)); !errors.Is(err, errUndivided) {
		t.Fatalf("an entry before Divide: %v", err)
	}
	divided(t, s)
	l.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
	if s.Dividing() != nil || len(s.Splits()) != 1 {
		t.Fatalf("a repeated split has divided the shard again: %v", s.Splits())
	}
	l.Refused(typesv1.Reason_REASON_PLACEMENT_CHANGED, machinetest.SplitCommand(&statev1.Split{Parent: 1, Child: 3, First: 9, End: ring.Slots}))
}

// What a shard has learned judges the steps of both halves, and only the parent hands it over.
func TestChildKnowsWhatItsParentLearned(t *testing.T) {
	l, parent := newOrders(t, learning)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{}))
	l.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
	child := divided(t, parent)
	if got := parent.Splits()[0]; got.GetIndex() != l.Index || got.GetLastReport() != parent.LastReport() || !proto.Equal(got, child.Origin()) || child.LastReport() != 0 {
		t.Fatalf("the parent has %v at report %d, and the child %v at report %d", got, parent.LastReport(), child.Origin(), child.LastReport())
	}
	l.Machine = child
	l.Do(initCommand(key2, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	if res := l.Do(stepCommand(key2, "pay", "", &statev1.Step{})).(*StepResult); res.State != "paid" || child.Unsent(orderKey) || !parent.Unsent(orderKey) {
		t.Fatalf("the step leads to %q; the child has %v to hand over, and the parent %v", res.State, child.Outbox(9), parent.Outbox(9))
	}
}

func TestChildJudgesByTheVersionsOfItsParent(t *testing.T) {
	l, parent := newOrders(t, sealed, model.Init("new"))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	first := l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{})).(*StepResult)
	l.Do(verdictCommand(first.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: 1}))
	l.Do(stepCommand(key1, "ship", "shipped", &statev1.Step{}))
	l.Do(extendCommand(orderKey, machinetest.Inline(t, &statev1.ModelContent{FromVersion: 1, Version: 2, Transitions: []*statev1.VersionedTransition{{Transition: machine.TransitionProto(payStep), Version: 2}}})))
	l.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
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
			w.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
			w.s = divided(t, w.s)
			w.Machine = w.s
		}
		effect := w.command("t", "take")
		effect.GetStep().After = []string{"lost"}
		w.Do(effect)
		w.wait(2 * time.Hour)

		v, _ := w.s.Instance(Key{Namespace: "default", ID: "t"})
		var got []string
		for _, d := range v.PossibleDeviations() {
			got = append(got, d.GetTransition().GetAction())
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("level %d, split %t: got %v, want %v", tt.level, tt.split, got, tt.want)
		}
	}
}

// A watch reads a child once it has passed the parent's reports up to the split, as the catalog has their number.
func TestARepeatedSplitSkipsTheReportsThatWereLost(t *testing.T) {
	l, s := newOrders(t, learning)
	split := machinetest.AllButOneSlot()
	split.LastReport = 70
	l.Do(machinetest.SplitCommand(split))
	if err := s.Divide(split.GetParent()); err != nil || s.LastReport() != 70 {
		t.Errorf("the last report is %d: %v", s.LastReport(), err)
	}
}
