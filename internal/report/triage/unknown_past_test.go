package triage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// adopting is a world whose instances are adopted, with the marks that people have set.
type adopting struct {
	*world
	marks map[string]*statev1.Decision
}

func newAdopting() adopting {
	a := adopting{newWorld(), map[string]*statev1.Decision{}}
	s := a.Specs["order"]
	s.Decision = func(id string) *statev1.Decision { return a.marks[id] }
	a.Specs["order"] = s
	return a
}

func (a adopting) snapshot(hour int) {
	e := &ledger.Entry{Key: ledger.OutcomeKey("shop", "order", "", ledger.Adopted), Count: 1, Last: nanos(at(hour))}
	a.BlindSpots = append(a.BlindSpots, OutcomePart(e, time.Time{}))
}

// leavesOpen lets the unseen past leave the rule open for a further instance.
func (a adopting) leavesOpen(hour int) {
	part := &spexv1.BlindSpot{Kind: Adoption, Spec: "order", Rule: "once", Count: 1, FirstTime: at(hour), Example: &spexv1.Occurrence{Time: at(hour)}}
	a.BlindSpots = append(a.BlindSpots, part)
}

// mayBreak gives a further instance a possible deviation from the rule.
func (a adopting) mayBreak(reason string, hour int) {
	l, r := races{ledger.New()}, stepOf(fmt.Sprint("o-", hour), hour)
	r.Possible = possible.OfFinding(&typesv1.Finding{Kind: ledger.Broken, Rule: "once", Seq: 4})
	r.Possible.Reason = reason
	l.CountPossible(possible.KeyOf("shop", "order", r.Possible), r)
	a.BlindSpots = append(a.BlindSpots, worldOf(10, l).BlindSpots...)
}

func (a adopting) spots() []*spexv1.BlindSpot {
	a.resp = &spexv1.ListDeviationsResponse{}
	return AllBlindSpots(a.list())
}

// mark marks the blind spots of a kind as the service does.
func (a adopting) mark(kind, state string, hour int) {
	for _, b := range a.spots() {
		if count, last := Seen(AsDeviation(b)); b.Kind == kind {
			a.marks[b.Id] = &statev1.Decision{State: state, Time: nanos(at(hour)), SeenCount: count, SeenTime: last}
		}
	}
}

func TestWhatTheMarkOfAnAdoptionCovers(t *testing.T) {
	const unseenPast = missingstep.Adoption
	for name, c := range map[string]struct {
		then func(adopting)
		// want has the kind and the state of each blind spot, with a "!" if it fails the gate.
		want []string
	}{
		"one entry fails before the mark": {
			func(a adopting) { a.mayBreak(unseenPast, 2) }, []string{"adoption open!", "lacks_step open"},
		},
		"a later refund of an unseen payment": {
			func(a adopting) { a.leavesOpen(2); a.mark(Adoption, Fixed, 3); a.mayBreak(unseenPast, 4) }, []string{"adoption fixed", "lacks_step known"},
		},
		"also if that was marked fixed": {
			func(a adopting) {
				a.mayBreak(unseenPast, 2)
				a.mark(Adoption, Fixed, 3)
				a.mark(LacksStep, Fixed, 3)
				a.mayBreak(unseenPast, 4)
			},
			[]string{"adoption fixed", "lacks_step known"},
		},
		"no mark is needed if that is known": {
			func(a adopting) { a.mayBreak(unseenPast, 2); a.mark(LacksStep, Known, 3) }, []string{"lacks_step known"},
		},
		"not if that was marked open": {
			func(a adopting) { a.mayBreak(unseenPast, 2); a.mark(Adoption, Fixed, 3); a.mark(LacksStep, Open, 4) }, []string{"lacks_step open!"},
		},
		"not what a gap causes": {
			func(a adopting) { a.leavesOpen(2); a.mark(Adoption, Fixed, 3); a.mayBreak(missingstep.Gap, 4) }, []string{"adoption fixed", "lacks_step open!"},
		},
		"not what pruning may cause": {
			func(a adopting) {
				a.def.PruneTimeout = durationpb.New(5 * time.Hour)
				a.leavesOpen(2)
				a.mark(Adoption, Fixed, 3)
				a.mayBreak(unseenPast, 6)
			},
			[]string{"adoption fixed", "lacks_step open!"},
		},
		"a snapshot between the last finding and the mark": {
			func(a adopting) { a.leavesOpen(2); a.snapshot(3); a.mark(Adoption, Fixed, 4); a.leavesOpen(5) }, []string{"adoption fixed"},
		},
		"not a snapshot after the mark": {
			func(a adopting) {
				a.leavesOpen(2)
				a.mark(Adoption, Fixed, 3)
				a.snapshot(4)
				a.mayBreak(unseenPast, 5)
			}, []string{"adoption back!", "lacks_step open"},
		},
	} {
		a := newAdopting()
		c.then(a)
		var got []string
		for _, b := range a.spots() {
			line := b.Kind + " " + b.State
			if Decide(WholeGate(), Scope{}, a.resp).HasBlindSpot(b) {
				line += "!"
			}
			got = append(got, line)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAFindingThatAnotherShardHasWithdrawnIsNotListed(t *testing.T) {
	for counted, want := range map[int]int{1: 0, 2: 1} {
		a := newAdopting()
		for hour := range counted {
			a.leavesOpen(hour + 1)
		}
		withdrawal := UncheckedPart(&ledger.Entry{Key: ledger.Key{Spec: "order", Rule: "once"}, Withdrawn: 1}, 0, nil)
		withdrawal.Kind = Adoption
		a.BlindSpots = append(a.BlindSpots, withdrawal)
		if spots := a.spots(); len(spots) != want {
			t.Errorf("%d findings and one withdrawal leave %v", counted, spots)
		}
	}
}
