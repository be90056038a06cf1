package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// revision is an instance as it would be with a changed history. Nothing is changed until Shard.adopt.
type revision struct {
	p    *specState
	base *statev1.SavedState
	// old is the replay of the instance as it is, and best that of the changed history.
	old, best *replay
	// refused is set if the new step names no state, and its action leads to several at its place.
	refused *Error
	// missing is the reason of the mark that has led to the revision, if one has.
	missing string
	// searched is set if a search has changed what is undecided, or what it has left of its savings.
	searched bool
}

// revise judges a draft of an instance, in which the steps from a place on may have other places. It returns nil if it cannot.
func (s *judge) revise(rec *record, p *specState, draft *instance, place uint64) *revision {
	if s.entry.level < feature.Search {
		return s.reviseAsReleased(rec, p, draft, place)
	}
	return s.search(rec, p, draft, prompt{place: place, ofEvidence: true}, place)
}

// orderSearch has the steps of a draft after a saved state, and the best order of them so far.
type orderSearch struct {
	revision
	judge *judge
	rec   *record
	draft *instance
	// begins has the first step of the instance, if the replays judge it. events has the others in the order of arrival, and
	// steps their evidence, with the choices of best.
	begins, events []event
	steps          []timeline.Step
	// faults are those of best.
	faults  []fault
	replays int
	// byTime is the arrangement of steps in which none keeps the order of arrival.
	byTime []int
	// missed has the deadlines that the instance has missed as it is.
	missed []fault
	// undecided has the faults that replays excuse.
	undecided []fault
	// gaveUp is set if trySwaps has reached its limit.
	gaveUp bool
}

// refusal returns the revision for a draft whose order by time is refused. It is nil unless the new step is to blame.
func (o *orderSearch) refusal() *revision {
	if o.best.stuck <= o.rec.live.seq {
		return nil
	}
	return &revision{refused: o.best.refused}
}

// newOrderSearch replays the instance as it is, and the draft in the order by time. It returns nil if the first shows that the steps after
// the saved state cannot be judged again.
func newOrderSearch(s *judge, rec *record, p *specState, draft *instance, base *statev1.SavedState) *orderSearch {
	was := rec.live
	o := &orderSearch{revision: revision{p: p, base: base}, judge: s, rec: rec, draft: draft}
	if was.adopted && base == beforeAll { // only the history tells what its adoption has found
		o.old = s.replayAdopted(rec, p)
	} else {
		o.old = s.replayAsItIs(rec, p, base)
	}
	if o.old == nil || o.old.refused != nil {
		return nil
	}
	if anyOverdue(was.rules) {
		s.expireLike(o.old, p, func(d *statev1.RuleDeadline, _ *typesv1.Finding) bool { return overdueLike(was.rules, d) != nil })
	}
	mayDiffer := firstAfter(base) <= was.migrated || s.wasSetBack(was, firstAfter(base))
	if mayDiffer && !o.reproduces() {
		return nil
	}
	if was.missing.AnyMerged() && o.losesAFinding() {
		return nil
	}
	if s.entry.level >= feature.Bounds && was.hasHoles() {
		o.followHistory()
	}
	o.missed = o.missedDeadlines()
	o.events = draft.eventsAfter(base, s.entry.level)
	slices.SortFunc(o.events, func(a, b event) int { return draft.compareArrivals(a.seq, b.seq) })
	if base == beforeAll {
		o.begins, o.events = o.events[:1], o.events[1:]
	}
	o.steps = make([]timeline.Step, len(o.events))
	for i, e := range o.events {
		o.steps[i] = draft.history.at(e.seq).when(e.seq, p.rules.tolerance)
		o.steps[i].Choice &^= timeline.AgainstTimes
	}
	o.byTime = timeline.Arrange(o.steps)
	o.best = o.replay(o.steps, o.byTime)
	if o.best.refused == nil {
		o.faults = o.faultsOf(o.best)
	}
	return o
}

// wasSetBack reports whether a restore may have changed the time of a step since it was judged.
func (s *judge) wasSetBack(in *instance, seq uint64) bool {
	if s.entry.level < feature.ReplayAfterReset || s.lastRestore.state.GetSetBackFrom() == 0 {
		return false
	}
	return in.history.has(seq) && in.history.at(seq).time <= s.lastRestore.ended
}

// replayAdopted is the replay of an adopted instance as it is, from its first step on. It returns nil if there is none.
func (s *judge) replayAdopted(rec *record, p *specState) *replay {
	was := rec.live
	r := &replay{rec: rec.copy()}
	if was.seq > 1 {
		if len(was.saved) == 0 || was.saved[0].Seq != 1 {
			return nil
		}
		r = s.replayAsItIs(rec, p, was.saved[0])
	}
	for _, f := range was.history.at(1).findings.List() {
		if f.Kind == rules.Unchecked || was.seq == 1 && !f.Withdrawn {
			r.findings = append(r.findings, noted{Finding: f, fault: faultOf(f)})
		}
	}
	if was.seq > 1 { // the replay has begun after these had passed
		for _, f := range p.ruleSet.Reported(was.saved[0].Rules) {
			r.findings = append(r.findings, noted{Finding: f, fault: faultOf(f)})
		}
	}
	return r
}

// compareArrivals orders two steps by their arrival. A step that two have told of counts from when its source did.
func (in *instance) compareArrivals(a, b uint64) int {
	x, y := in.history.at(a), in.history.at(b)
	joinedA, joinedB := x.rare.GetJoinedAfter(), y.rare.GetJoinedAfter()
	switch c := cmp.Compare(max(a, joinedA), max(b, joinedB)); {
	case a == 1 || b == 1:
		return cmp.Compare(a, b)
	case c != 0:
		return c
	case joinedA != joinedB:
		return cmp.Compare(joinedA, joinedB)
	}
	return cmp.Or(cmp.Compare(x.happened(), y.happened()), cmp.Compare(a, b))
}

// reproduces reports whether a replay finds what the history has, although the version or the times have changed. Only then
// does the difference between two replays say what to withdraw.
func (o *orderSearch) reproduces() bool {
	was, again := o.rec.live, o.old.rec.live
	standing := func(st *step) (list []fault) {
		for _, f := range st.findings.List() {
			if !f.Withdrawn && !standsForFinding(f) {
				list = append(list, faultOf(f))
			}
		}
		return list
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.history.at(seq), again.history.at(seq)
		stored, found := standing(a), standing(b)
		if !o.p.sameRuling(a, b) || a.idled() != b.idled() || len(stored) != len(found) || !subset(stored, found) {
			return false
		}
	}
	replaced := func(d *statev1.RuleDeadline) bool { return d.Unreported || len(d.Earlier) > 0 }
	lacksAlike := was.rules.GetIncomplete() == again.rules.GetIncomplete() && proto.Equal(was.rules.GetPartial(), again.rules.GetPartial())
	return lacksAlike && proto.Equal(was.rules.GetRecall(), again.rules.GetRecall()) && !slices.ContainsFunc(was.rules.GetDeadlines(), replaced)
}

func subset(some, all []fault) bool {
	return !slices.ContainsFunc(some, func(f fault) bool { return !slices.Contains(all, f) })
}

// replay judges the draft in an arrangement, which follows from the choices of steps.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replay {
	o.replays++
	events := append(make([]event, 0, len(o.events)+1), o.begins...)
	for _, i := range arranged {
		events = append(events, o.events[i])
	}
	x := o.beginReplay(steps, events)
	x.takeAll()
	o.expireAsBefore(x.replay)
	return x.replay
}

// beginReplay begins a replay of the draft in which the steps have some choices, and only those faults are undecided that are now.
func (o *orderSearch) beginReplay(steps []timeline.Step, events []event) *replayer {
	x := newReplayer(o.judge, o.rec, o.p, o.draft, o.base, events)
	for i := range steps {
		st := x.in.history.at(steps[i].Seq)
		st.choose(steps[i].Choice)
		st.leaveUndecided(steps[i].Seq, o.undecided)
	}
	return x
}

// changesNothing reports whether a revision leaves all steps where they are, and as they are.
func (v *revision) changesNothing() bool {
	sameOrder := slices.Equal(v.old.events, v.best.events) && v.old.rec.live.orderUnknown == v.best.rec.live.orderUnknown
	return sameOrder && !v.searched
}

// addsNothing reports whether the request for a new step turns out to be no step at its place.
func (v *revision) addsNothing(seq uint64) bool {
	h := &v.best.rec.live.history
	i := slices.IndexFunc(v.best.events, func(e event) bool { return e.seq == seq })
	return h.at(seq).kind == stepSetAside && v.best.events[i].bridge == 0
}
