package triage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// doubts adds what the index of a shard says about instances of the first version.
func (w *world) doubts(d ledger.Doubt) {
	d.Spec, d.Version = "order", 1
	w.BlindSpots = append(w.BlindSpots, DoubtParts([]ledger.Doubt{d}, func(string, uint64) *typesv1.Specification { return w.def })...)
}

func TestEveryUncheckedOutcomeIsListedAfterAYear(t *testing.T) {
	yearAgo := at(12).AsTime().AddDate(-1, 0, 0).UnixNano()
	for o := ledger.Unaccounted; o <= ledger.Refused(typesv1.Reason_REASON_PERMISSION_DENIED); o++ {
		if o == ledger.Held || o == ledger.LostStep {
			continue
		}
		w := newWorld()
		w.BlindSpots = append(w.BlindSpots, OutcomePart(&ledger.Entry{Key: ledger.OutcomeKey("shop", "order", "source db", o), Count: 2, Last: yearAgo}, time.Time{}))
		if spots := w.list().BlindSpots; len(spots) != 1 || spots[0].Count != 2 || len(spots[0].Marks) == 0 {
			t.Errorf("outcome %d: %v", o, spots)
		}
	}
	w := newWorld()
	w.Watermarks = []*statev1.Watermark{{Spec: "order", Source: "db", Time: nanos(at(12)), Until: nanos(at(12)), Gaps: 1, GapTime: yearAgo}}
	if spots := w.list().BlindSpots; len(spots) != 1 {
		t.Errorf("a gap from before an upgrade: %v", spots)
	}
}

func TestAnEarlierFindingHidesNoOverdueInstance(t *testing.T) {
	w := newWorld()
	w.happens(ledger.Key{Spec: "order", Version: 1, Kind: ledger.Overdue, Rule: "other"}, 2)
	w.doubts(ledger.Doubt{State: "paid", Instances: 3, Unreported: []string{"once"}})
	if list := w.list().List; len(list) != 2 || list[0].Rule != "once" || list[0].Count != 3 {
		t.Error(list)
	}
}

func TestALineOutlivesItsInstances(t *testing.T) {
	l := races{ledger.New()}
	key := l.add("charge", "o-1", -40)
	w := worldOf(10, l)
	w.doubts(ledger.Doubt{}) // no instance is left
	w.Rules[0].Counts = &typesv1.RuleCounts{Passed: 22, Unchecked: 1, LastUncheckedTime: at(-40)}
	restore := &ledger.Entry{Key: ledger.OutcomeKey("shop", "order", "", ledger.RestoredGone), Count: 3, Last: nanos(at(-50))}
	w.BlindSpots = append(w.BlindSpots, OutcomePart(restore, time.Time{}), &spexv1.BlindSpot{Kind: goneInstances, Spec: "order", Id: key.ID(), Count: 1})
	var open []string
	for _, b := range w.list().BlindSpots {
		open = append(open, fmt.Sprint(b.Kind, " ", b.Count, " ", b.Instances))
	}
	if want := []string{"order_unknown 1 0", "restored 3 0", "rule_unchecked 1 0"}; !slices.Equal(open, want) {
		t.Errorf("the open lines are %q, want %q", open, want)
	}
}

func TestRulesOfMigratedInstancesAreListedByName(t *testing.T) {
	for _, parts := range [][]string{{"once", "twice"}, {"twice", "once"}} {
		w := newWorld()
		w.def.Rules = append(w.def.Rules, &typesv1.Rule{Name: "twice"})
		for _, rule := range parts {
			w.doubts(ledger.Doubt{Instances: 1, Unchecked: []string{rule}})
		}
		var got []string
		for _, b := range w.list().BlindSpots {
			if b.Kind == RuleUnchecked {
				got = append(got, b.Rule)
			}
		}
		if !slices.Equal(got, []string{"once", "twice"}) {
			t.Errorf("the parts %v are listed as %v", parts, got)
		}
	}
}

func TestARenamedRuleOfARetiredVersion(t *testing.T) {
	for want, rules := range map[string][]string{Open: {"old"}, Fixed: {"old", "once"}} {
		w := newWorld()
		w.def.Rules[0].Actions, w.Specs["order"].Versions[0].Applied = []string{"pay"}, at(5).AsTime()
		d := w.happens(ledger.Key{Spec: "order", Kind: ledger.Broken, Rule: "old"}, 2)
		d.Transition, d.RulesOfVersion = &typesv1.Transition{Action: "pay"}, rules
		if got := w.list().List[0].State; got != want {
			t.Errorf("beside the rules %v it is %s, want %s", rules, got, want)
		}
	}
}

// An index with very many classes no longer knows the states of some instances.
func TestATimeoutInAnUnknownStateCountsOnce(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		w := newWorld()
		w.def.TransitionTimeout = durationpb.New(time.Hour)
		w.doubts(ledger.Doubt{Instances: 3, TimedOut: true})
		if recorded {
			d := Part(ledger.Key{Spec: "order", Version: 1, Kind: ledger.Timeout, Transition: model.Transition{From: "paid"}})
			d.Count = 3
			w.Parts = append(w.Parts, d)
		}
		if list := w.list().List; len(list) != 1 || list[0].Count != 3 {
			t.Errorf("recorded %t: %v", recorded, list)
		}
	}
}
