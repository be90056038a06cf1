package triage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// races is the ledger of a shard, in which instances have possible deviations.
type races struct{ ledger.Ledger }

// stepOf describes a step of the first version that was stored at an hour.
func stepOf(id string, hour int) *statev1.ReportRecord {
	return &statev1.ReportRecord{Time: nanos(at(hour)), Spec: &statev1.SpecKey{Version: 1}, Step: &statev1.StepRef{Key: &statev1.Key{Id: id}, Seq: 4}}
}

func (l races) add(action, id string, hour int) ledger.Key {
	return l.addFor(possible.CloseSteps, model.Transition{From: "cancelled", Action: action, To: "cancelled"}, stepOf(id, hour))
}

func (l races) addFor(reason string, t model.Transition, r *statev1.ReportRecord) ledger.Key {
	r.Possible = possible.OfStep(t, 4)
	r.Possible.Reason = reason
	key := possible.KeyOf("shop", "order", r.Possible)
	l.CountPossible(key, r)
	return key
}

// worldOf has the parts of some shards. What came after the hour 10 is young.
func worldOf(most int, shards ...races) *world {
	w := newWorld()
	for _, l := range shards {
		settled := func(string) int64 { return nanos(at(10)) }
		explain := func(r *statev1.ReportRecord) string { return "About " + r.GetStep().GetKey().GetId() + "." }
		hours := Periods(&spexv1.ListDeviationsRequest{}, at(23).AsTime())
		w.BlindSpots = append(w.BlindSpots, PossibleParts(l.Of("shop", ""), settled, most, hours, explain)...)
	}
	return w
}

// markOnly decides on one line at an hour.
func (w *world) markOnly(id, state string, hour int) {
	mark, s := w.marks(state, hour), w.Specs["order"]
	s.Decision = func(asked string) *statev1.Decision {
		if asked != id {
			return nil
		}
		return mark
	}
	w.Specs["order"] = s
}

func TestAKnownPossibleDeviationHidesNoOther(t *testing.T) {
	a, b := races{ledger.New()}, races{ledger.New()}
	known := a.add("remind", "o-1", 1)
	a.add("charge", "o-2", 2)
	b.add("charge", "o-3", 3)
	b.add("charge", ledger.ErasedID, 4)
	w := worldOf(10, a, b)
	w.markOnly(known.ID(), Known, 2)
	resp := w.list()

	const headline = "No deviations in 1,204 steps of 310 instances; 1 possible deviation; known: 1 possible deviation"
	if s := resp.Summary; s.Headline != headline || s.Possible != 1 || s.Gate == "" || s.UncheckedGate == "" {
		t.Errorf("the summary is %v", s)
	}
	if len(resp.BlindSpots) != 1 {
		t.Fatalf("the open lines are %v", resp.BlindSpots)
	}
	line := resp.BlindSpots[0]
	got := fmt.Sprintln(line.Kind, line.Count, line.Instances, line.Example.Instance, line.Text, line.Remedy, line.Where)
	for _, want := range []string{"order_unknown 3 3 o-3 ", "3 instances: cancelled --[charge]-> cancelled.", "too close together", "version of the database row", line.Id + `" in possible_deviations`} {
		if !strings.Contains(got, want) {
			t.Errorf("%s lacks %q", got, want)
		}
	}
}

func TestTheLifeOfAPossibleDeviation(t *testing.T) {
	for name, c := range map[string]struct {
		// then happens after the first instance, which was marked fixed at the hour 2 if fixed is set. child is split off.
		then  func(parent, child races, key ledger.Key)
		fixed bool
		want  string
	}{
		"it stands":                 {then: func(races, races, ledger.Key) {}, want: "open 1"},
		"its instance is gone":      {then: func(_, child races, key ledger.Key) { child.CountGone(key) }, want: "open 1"},
		"a late step decides it":    {then: func(_, child races, key ledger.Key) { child.WithdrawPossible(key, "o-1") }},
		"it is back":                {then: func(l, _ races, _ ledger.Key) { l.add("charge", "o-2", 3) }, fixed: true, want: "back 2"},
		"its instance has it again": {then: func(l, _ races, key ledger.Key) { l.RepeatPossible(key, stepOf("o-1", 3)) }, fixed: true, want: "back 1"},
		"a late step decides the repetition": {
			then: func(l, _ races, key ledger.Key) {
				l.RepeatPossible(key, stepOf("o-1", 3))
				l.UndoRepeat(key, "o-1")
			},
			fixed: true, want: "fixed 1",
		},
		"a decided instance does not bring it back": {
			then: func(l, _ races, _ ledger.Key) { l.WithdrawPossible(l.add("charge", "o-2", 3), "o-2") }, fixed: true, want: "fixed 1",
		},
	} {
		parent, child := races{ledger.New()}, races{ledger.New()}
		key := parent.add("charge", "o-1", 1)
		c.then(parent, child, key)
		w := worldOf(10, parent, child)
		if c.fixed {
			w.markOnly(key.ID(), Fixed, 2)
		}
		var got []string
		for _, b := range AllBlindSpots(w.list()) {
			got = append(got, fmt.Sprint(b.State, " ", b.Count))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestEachReasonHasItsLineUntilAVersionAllowsTheStep(t *testing.T) {
	l, reasons := races{ledger.New()}, []string{possible.CloseSteps, possible.SourceClock, missingstep.Dropped}
	for _, reason := range reasons {
		l.addFor(reason, shipped.Transition, stepOf("o-1", 1))
	}
	open := worldOf(10, l).list().BlindSpots
	for _, reason := range reasons {
		if !slices.ContainsFunc(open, func(b *spexv1.BlindSpot) bool { return b.Possible.Reason == reason && b.Count == 1 }) {
			t.Errorf("%s has no line among %v", reason, open)
		}
	}
	w := worldOf(10, l)
	w.relaxes(2)
	if resp := w.list(); resp.Summary.Possible != 0 || resp.MarkedBlindSpots[0].Triage.GetByVersion() != 2 {
		t.Errorf("after a version that allows the step: %v", resp)
	}
}

func TestOnlyMessagesAndAlertsWaitForAPossibleDeviationToSettle(t *testing.T) {
	l := races{ledger.New()}
	l.RepeatPossible(l.add("charge", "settled", 1), stepOf("settled", 11))
	l.add("charge", "young", 11)
	for i := range 9 {
		l.add("remind", fmt.Sprint("young-", i), 11)
	}
	for want, settling := range map[string]*spexv1.Settling{"[9 2]": {AwaitThrough: at(11)}, "[1]": settle.AwaitNone()} {
		w := worldOf(10, l)
		w.req.Settling = settling
		var counts []uint64
		for _, b := range w.list().BlindSpots {
			counts = append(counts, b.Count)
		}
		if got := fmt.Sprint(counts); got != want {
			t.Errorf("with %v, the lines count %s, want %s", settling, got, want)
		}
	}
}

func TestPossibleDeviationsAreBounded(t *testing.T) {
	const more = 7
	l := races{ledger.New()}
	for i := range ledger.MaxNamed + more {
		l.add(fmt.Sprint("action-", i), "o-1", 1)
	}
	lines := worldOf(2*ledger.MaxNamed, l).list().BlindSpots
	if len(lines) != ledger.MaxNamed+1 || lines[0].Count != more || !strings.Contains(lines[0].Text, "no room") {
		t.Errorf("%d lines, and the most frequent is %v", len(lines), lines[0])
	}
	cut := worldOf(3, l).list()
	if cut.Summary.Possible != 3 || Incomplete(cut).GetKind() != Truncated {
		t.Errorf("a response with room for three has %v", cut.Summary)
	}
}

func TestAPossibleDeviationHasATimelineAndTheSentenceOfItsExample(t *testing.T) {
	parent, child, other := races{ledger.New()}, races{ledger.New()}, races{ledger.New()}
	key := races{ledger.New()}.add("charge", "", 0)
	count := func(l races, id string, hour int) {
		l.ChartPossible(key, id, nanos(at(hour)), 1)
		l.add("charge", id, hour)
	}
	withdraw := func(l races, id string, since int) {
		l.ChartPossible(key, id, nanos(at(since)), -1)
		l.WithdrawPossible(key, id)
	}
	count(parent, "decided", 1)
	count(parent, "o-2", 2)
	count(parent, "moved", 3)
	count(other, "o-4", 4)
	count(other, ledger.ErasedID, 4)
	count(other, ledger.ErasedID, 5)
	withdraw(parent, "decided", 0)
	withdraw(child, "moved", 3)

	line := worldOf(10, parent, child, other).list().BlindSpots[0]
	if got, want := line.Course[:7], []int64{0, 0, 1, 0, 2, 1, 0}; !slices.Equal(got, want) || nanos(line.FirstTime) != nanos(at(2)) {
		t.Errorf("the timeline is %v since %v, want %v", got, line.FirstTime.AsTime(), want)
	}
	if line.Possible.Explanation != "About o-4." || line.Example.Explanation != "About o-4." {
		t.Errorf("the line says %q, and its example %q", line.Possible.Explanation, line.Example.Explanation)
	}
}
