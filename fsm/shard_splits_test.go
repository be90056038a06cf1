package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/long"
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
		var slots []machine.Slots
		for _, r := range table.Ranges() {
			slots = append(slots, machine.Slots{First: uint32(r.First), End: uint32(r.Last) + 1})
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
	cases := child.Cases(machine.StepRef{}, 9)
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

		v, _ := w.s.Instance(machine.Key{Namespace: "default", ID: "t"})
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

// divided does what the owner of a shard does after a split, and returns the child.
func divided(t testing.TB, parent *Shard) *Shard {
	t.Helper()
	s, child := parent.Dividing(), NewShard()
	if err := child.Restore(bytes.NewReader(machinetest.Dump(t, parent))); err != nil {
		t.Fatal(err)
	}
	for id, half := range map[uint32]*Shard{s.GetParent(): parent, s.GetChild(): child} {
		if err := half.Divide(id); err != nil {
			t.Fatal(err)
		}
	}
	return child
}

// A shard that is split at random points gives the responses of one that is not, and its parts add up to the same state.
func TestSplitShardsAreLikeOne(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 6)
	rapid.Check(t, func(rt *rapid.T) {
		w := newParts(t, rt)
		for range 60 {
			w.step()
		}
		w.compare()
	})
}

// parts gives each entry to a shard that stays whole, and to the parts of one that splits.
type parts struct {
	*rapid.T
	t      *testing.T
	whole  *tills
	shards []*Shard
	sent   []*statev1.Command
	keys   []machine.Key
}

func newParts(t *testing.T, rt *rapid.T) *parts {
	w := &parts{T: rt, t: t, whole: newTills(t, loanRules+"transition_timeout: 3m\nprune_timeout: 20h\nprunable_states: all\n"), shards: []*Shard{NewShard()}}
	w.whole.Do(installCommand(orderKey, machinetest.Inline(t, content(machinetest.Order(), model.Init("new"), payStep)), sealed, 1))
	if err := w.shards[0].Restore(bytes.NewReader(machinetest.Dump(t, w.whole.s))); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"t1", "t2", "t3", "t4", "o1", "o2"} {
		w.keys = append(w.keys, machine.Key{Namespace: "default", ID: id})
		w.entry(w.begin(machine.Key{Namespace: "default", ID: id}))
	}
	return w
}

// entry applies commands everywhere. Only the owner of an identifier may act on it, and the others must name a shard on the way to it.
func (w *parts) entry(cmds ...*statev1.Command) {
	want := w.whole.Entry(cmds...)
	for n, s := range w.shards {
		for i, got := range w.apply(s, cmds...) {
			key := identifierOf(cmds[i])
			switch {
			case key == nil || s.Slots().Owns(machine.KeyOf(key)):
				if describe(got) != describe(want[i]) {
					w.Fatalf("shard %d responds to %v with\n%s\nand the whole one with\n%s", n+1, cmds[i], describe(got), describe(want[i]))
				}
			case got.Err != nil:
				moved := s.Origin() == nil || machine.ChildSlots(s.Origin()).Owns(machine.KeyOf(key))
				if to := got.Err.MovedTo; !got.Err.NotApplied || moved != (to != 0) || moved && !machine.ChildSlots(w.shards[to-1].Origin()).Owns(machine.KeyOf(key)) {
					w.Fatalf("shard %d refuses %v with %+v", n+1, cmds[i], *got.Err)
				}
			} // compare finds it if a command that was not refused had an effect
		}
	}
}

func (w *parts) apply(s *Shard, cmds ...*statev1.Command) []machine.Result {
	results, err := s.Apply(w.whole.Index, machinetest.Encode(w.t, w.whole.Now, cmds...))
	if err != nil {
		w.Fatal(err)
	}
	return results
}

func (w *parts) step() {
	w.whole.Now = w.whole.Now.Add(rapid.SampledFrom([]time.Duration{0, 0, 0, 0, time.Second, time.Second, time.Minute, time.Minute, 2 * time.Hour, 13 * time.Hour}).Draw(w.T, "pause"))
	switch key := rapid.SampledFrom(w.keys).Draw(w.T, "key"); rapid.IntRange(0, 15).Draw(w.T, "what") {
	case 3, 4:
		w.split(key)
	case 5, 6:
		due, _ := w.whole.s.Due(w.whole.Now, 100)
		for _, d := range due {
			w.entry(d.Command())
		}
	case 7:
		for _, c := range w.whole.s.Cases(machine.StepRef{}, 2) {
			w.entry(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
		}
	case 8:
		w.entry(&statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Number: w.whole.Index, Namespace: key.Namespace, Instances: []*statev1.ErasedInstance{{Id: key.ID}}}}})
	case 9:
		s := rapid.SampledFrom(w.shards).Draw(w.T, "copied")
		if err := s.Restore(bytes.NewReader(machinetest.Dump(w.t, s))); err != nil {
			w.Fatal(err)
		}
	default:
		cmds := []*statev1.Command{w.request(key), w.request(rapid.SampledFrom(w.keys).Draw(w.T, "key"))}
		w.sent = append(w.sent, cmds...)
		w.entry(cmds...)
	}
}

// split splits the owner of an identifier just before or after it.
func (w *parts) split(key machine.Key) {
	n := slices.IndexFunc(w.shards, func(s *Shard) bool { return s.Slots().Owns(key) })
	slots, at := w.shards[n].Slots(), uint32(ring.SlotOf(key.Namespace, key.ID))+rapid.Uint32Range(0, 1).Draw(w.T, "after")
	if at == slots.First || at == slots.End {
		return
	}
	w.whole.Entry()
	for i, s := range w.shards {
		if i != n {
			w.apply(s)
		} else if err := w.apply(s, machinetest.SplitCommand(&statev1.Split{Parent: uint32(n + 1), Child: uint32(len(w.shards) + 1), ParentFirst: slots.First, First: at, End: slots.End}))[0].Err; err != nil {
			w.Fatal(err)
		}
	}
	w.shards = append(w.shards, divided(w.t, w.shards[n]))
	w.compare()
}

func (w *parts) requestID() string {
	w.whole.requests++
	return machinetest.RequestID(w.whole.Now, w.whole.requests)
}

func (w *parts) begin(key machine.Key) *statev1.Command {
	cmd := initCommand(key, &statev1.InitInstance{Spec: map[byte]string{'t': "till", 'o': "order"}[key.ID[0]], SpecVersion: 1, RequestId: w.requestID()})
	w.sent = append(w.sent, cmd)
	return cmd
}

func (w *parts) request(key machine.Key) *statev1.Command {
	switch kind := rapid.IntRange(0, 9).Draw(w.T, "kind"); {
	case kind == 5:
		return w.begin(key)
	case kind == 6:
		return deleteCommand(key, &statev1.DeleteInstance{RequestId: w.requestID()})
	case kind == 7:
		return rapid.SampledFrom(w.sent).Draw(w.T, "again")
	case key.ID[0] == 'o':
		return stepCommand(key, oneOf(w.T, "pay", "ship"), "paid", &statev1.Step{RequestId: w.requestID()})
	}
	cmd := w.whole.command(key.ID, oneOf(w.T, "put 1 a", "take 1 a", "take 2 b", "lock", "rob>open"))
	switch rapid.IntRange(0, 3).Draw(w.T, "with") {
	case 1:
		cmd.GetStep().After = []string{machinetest.Numbered("r", w.whole.requests+rapid.IntRange(1, 3).Draw(w.T, "cause"))}
	case 2: // a source for each identifier: the marks that all share cover less in a piece than in the whole
		position := &typesv1.Position{Source: key.ID, Major: rapid.Uint64Range(1, 9).Draw(w.T, "position"), Global: true}
		cmd.GetStep().Observation = &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Position: position}
	}
	return cmd
}

func (w *parts) compare() {
	want, got := w.sum(w.whole.s), w.sum(w.shards...)
	for _, what := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		if got[what] != want[what] {
			w.Fatalf("%d shards have %d, and the whole one %d of %s", len(w.shards), got[what], want[what], what)
		}
	}
}

// sum counts everything in shards that must not depend on how the identifiers are divided among them.
func (w *parts) sum(shards ...*Shard) map[string]uint64 {
	sum := map[string]uint64{}
	for _, s := range shards {
		var of *statev1.Key
		err := snapshot.Read(bytes.NewReader(machinetest.Dump(w.t, s)), func(raw []byte) error {
			return snapshot.Decode(raw, func(r *statev1.Record) error {
				switch r.GetKind().(type) {
				case *statev1.Record_Instance:
					of = proto.CloneOf(r.GetInstance().GetKey())
					sum[r.String()]++
				case *statev1.Record_History, *statev1.Record_Window:
					sum[of.String()+r.String()]++
				case *statev1.Record_Awaiting, *statev1.Record_Held:
					sum[r.String()]++
				case *statev1.Record_Report:
					r.GetReport().Id = 0
					sum[r.String()]++
				case *statev1.Record_Deviation:
					d := r.GetDeviation() // a piece owes what it has withdrawn of another's counts
					sum["deviation "+d.GetTransition().String()] += d.GetCount() + d.GetConsequences().GetCount() - d.GetWithdrawn() - d.GetWithdrawnConsequences()
				}
				for _, t := range r.GetTally().GetTallies() {
					sum["tally "+t.GetTransition().String()] += t.GetCount() - t.GetWithdrawn()
				}
				for i, c := range r.GetSpec().GetRuleCounts() {
					for what, n := range map[string]uint64{"passed": c.GetPassed() - c.GetPassedWithdrawn(), "broken": c.GetBroken(), "overdue": c.GetOverdue(), "withdrawn": c.GetWithdrawn()} {
						sum[fmt.Sprint("rule ", i, what)] += n
					}
				}
				return nil
			})
		})
		if err != nil {
			w.Fatal(err)
		}
		due, _ := s.Due(w.whole.Now.Add(100*time.Hour), 100)
		for _, d := range due {
			sum[fmt.Sprint("deadline ", d)]++
		}
		stats := s.Stats()
		sum["instances"] += uint64(stats.Instances)
		sum["held"] += uint64(stats.Held)
		sum["held bytes"] += uint64(s.heldBytes)
		for key, version := range s.judge.Specs {
			sum["uses of "+key.Name] += uint64(version.Uses)
		}
	}
	return sum
}
