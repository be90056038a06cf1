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

// maxReplays bounds the orders that one revision tries.
const maxReplays = 12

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
}

// revise judges a draft of an instance, in which the steps from a place on may have other places. It returns nil if it cannot.
func (s *judge) revise(rec *record, p *specState, draft *instance, place uint64) *revision {
	bases := draft.bases(place)
	if len(bases) == 0 {
		return nil
	}
	o := s.newSearch(rec, p, draft, bases[len(bases)-1])
	if o != nil && len(o.faults) > 0 && len(bases) > 1 { // the reason may lie further back
		o = cmp.Or(s.newSearch(rec, p, draft, bases[0]), o)
	}
	if o == nil {
		return nil
	}
	if r := o.best; r.refused != nil && r.stuck > rec.live.seq {
		return &revision{refused: r.refused}
	} else if r.refused != nil {
		return nil
	}
	o.tryMoments()
	plain := *o
	o.tryDoubts()
	byTime := *o
	o.tryClocks()
	if s.entry.level >= feature.CloseSteps {
		o.trySwapsBeside(byTime)
	}
	if s.entry.level >= feature.CountedVersion && o.overrulesEarlierVersion() {
		return nil
	}
	if s.entry.level >= feature.Possible {
		o.nameAvoided(plain)
	}
	return &o.revision
}

// orderSearch looks for the order with the fewest faults among those that the evidence allows.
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
	// gaveUp is set if trySwaps has reached its limit.
	gaveUp bool
}

// newSearch replays the instance as it is, and the draft in the order by time. It returns nil if the first shows that the steps after
// the saved state cannot be judged again.
func (s *judge) newSearch(rec *record, p *specState, draft *instance, base *statev1.SavedState) *orderSearch {
	was := rec.live
	o := &orderSearch{revision: revision{p: p, base: base}, judge: s, rec: rec, draft: draft}
	if was.adopted && base == beforeAll { // only the history tells what its adoption has found
		o.old = s.replayAdopted(rec, p)
	} else {
		o.old = s.replayFrom(rec, p, was, base, was.eventsAfter(base.Seq, s.entry.level))
	}
	if o.old == nil || o.old.refused != nil {
		return nil
	}
	s.expireLike(o.old, p, func(d *statev1.RuleDeadline, _ *typesv1.Finding) bool { return overdueLike(was.rules, d) != nil })
	mayDiffer := base.Seq < was.migrated || s.wasSetBack(was, base.Seq+1)
	if mayDiffer && (!o.reproduces() || o.losesAName()) {
		return nil
	}
	o.events = draft.eventsAfter(base.Seq, s.entry.level)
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
		r = s.replayFrom(rec, p, was, was.saved[0], was.eventsAfter(1, s.entry.level))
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
	for seq := o.base.Seq + 1; seq <= was.seq; seq++ {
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

// improves reports whether an order has only some faults of the best one, and no others.
func (o *orderSearch) improves(faults []fault) bool {
	if o.judge.entry.level < feature.SameDeadline {
		return len(faults) < len(o.faults) && subset(faults, o.faults)
	}
	return len(faults) < len(o.faults) && len(unmatched(faults, o.faults)) == 0
}

// unmatched returns the faults that others do not match, one for one. Two missed deadlines match whichever steps have opened them.
func unmatched(faults, others []fault) (rest []fault) {
	others = slices.Clone(others)
	for _, f := range faults {
		i := slices.IndexFunc(others, func(o fault) bool {
			if f.kind == rules.Overdue || f.kind == rules.Timeout {
				o.seq = f.seq
			}
			return o == f
		})
		if i < 0 {
			rest = append(rest, f)
		} else {
			others = slices.Delete(others, i, i+1)
		}
	}
	return rest
}

// replay judges the draft in an arrangement, which follows from the choices of steps.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replay {
	o.replays++
	draft := *o.draft
	events := append(make([]event, 0, len(o.events)+1), o.begins...)
	for _, i := range arranged {
		e := o.events[i]
		events = append(events, e)
		if st := *draft.history.at(e.seq); st.choice() != steps[i].Choice {
			if draft.history.ownedFrom == 0 {
				draft.history.own(o.base.Seq + 1)
			}
			st.choose(steps[i].Choice)
			draft.history.set(e.seq, st)
		}
	}
	r := o.judge.replayFrom(o.rec, o.p, &draft, o.base, events)
	o.judge.expireLike(r, o.p, func(_ *statev1.RuleDeadline, f *typesv1.Finding) bool { return o.old.net(faultOf(f), false) > 0 })
	return r
}

// faultsOf returns the faults of an order. For an overdue instance without a new step, they include what the timers would report next.
// Otherwise each report would make the other order look better, without an end.
func (o *orderSearch) faultsOf(r *replay) []fault {
	list, s, in := r.faults(o.p, o.judge.entry.level), o.judge, r.rec.live
	if !o.rec.live.reportedOverdue() || o.draft.seq != o.rec.live.seq {
		return list
	}
	if len(in.rules.GetDeadlines()) > 0 {
		o.p.ruleSet.ExpireIf(in.rules, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
			if d.Due < s.entry.now {
				list = append(list, faultOf(f))
			}
			return false
		})
	}
	s.beginIdle(o.p, in)
	if _, over := s.pastDeadline(timeoutDeadline, in, s.entry.now); over {
		list = append(list, fault{seq: in.latest(), kind: rules.Timeout})
	}
	return list
}

// reportedOverdue reports whether an instance still waits for a step whose deadline or timeout was reported.
func (in *instance) reportedOverdue() bool {
	return in.timedOut != 0 && in.timedOut == in.latest() || anyOverdue(in.rules)
}

// try changes the choices of some steps. It keeps the change if the instance then has only some of its faults, and no others.
func (o *orderSearch) try(indexes []int, change func(timeline.Choice) timeline.Choice) {
	if len(o.faults) == 0 || o.replays >= maxReplays {
		return
	}
	steps, changed := slices.Clone(o.steps), false
	for _, i := range indexes {
		steps[i].Choice = change(steps[i].Choice)
		changed = changed || steps[i].Choice != o.steps[i].Choice
	}
	if !changed {
		return
	}
	arranged := timeline.Arrange(steps)
	if !timeline.Tolerated(steps, arranged, o.byTime) {
		o.replays++
		return
	}
	r := o.replay(steps, arranged)
	if r.refused != nil {
		return
	}
	if faults := o.faultsOf(r); o.improves(faults) {
		o.best, o.steps, o.faults = r, steps, faults
	}
}

// tryMoments tries the steps that keep the state at the beginning of their transactions, and at the end. The newest come first.
// They go to the end only for a fault of their own: otherwise they would hide from a rule what its transaction has written.
func (o *orderSearch) tryMoments() {
	if len(o.faults) == 0 {
		return
	}
	for _, moment := range slices.Backward(timeline.Moments(o.steps, timeline.Arrange(o.steps))) {
		var keepers []int
		for _, i := range moment {
			if o.p.keepsState(o.draft.history.at(o.steps[i].Seq).asked()) {
				keepers = append(keepers, i)
			}
		}
		if !slices.ContainsFunc(moment, o.atFault) || len(keepers) == len(moment) {
			continue
		}
		for _, choice := range []timeline.Choice{0, timeline.First, timeline.Last} {
			if choice != timeline.Last || slices.ContainsFunc(keepers, o.atFault) {
				o.try(keepers, func(timeline.Choice) timeline.Choice { return choice })
			}
		}
	}
}

// atFault reports whether the best order has a fault at the step with an index.
func (o *orderSearch) atFault(i int) bool {
	return slices.ContainsFunc(o.faults, func(f fault) bool { return f.seq == o.steps[i].Seq })
}

// tryClocks tries the order of arrival for the steps that only their clocks put elsewhere: for those that had it, for all, and
// for one after the other, the newest first.
func (o *orderSearch) tryClocks() {
	if len(o.faults) == 0 {
		return
	}
	doubtful := timeline.Doubtful(o.steps)
	asArrived := func(c timeline.Choice) timeline.Choice { return c | timeline.AsArrived }
	had := slices.DeleteFunc(slices.Clone(doubtful), func(i int) bool { return !o.draft.history.at(o.steps[i].Seq).asArrived() })
	o.try(had, asArrived)
	o.try(doubtful, asArrived)
	for _, i := range slices.Backward(doubtful) {
		if len(doubtful) > 1 {
			o.try([]int{i}, func(c timeline.Choice) timeline.Choice { return c ^ timeline.AsArrived })
		}
	}
}

// asArrived reports whether a step keeps the order of arrival against the times.
func (e *evidence) asArrived() bool { return e.choice()&timeline.AsArrived != 0 }

// sameOrder reports whether a revision leaves all steps where they are.
func (v *revision) sameOrder() bool {
	return slices.Equal(v.old.events, v.best.events) && v.old.rec.live.orderUnknown == v.best.rec.live.orderUnknown
}

// addsNothing reports whether the request for a new step turns out to be no step at its place.
func (v *revision) addsNothing(seq uint64) bool {
	h := &v.best.rec.live.history
	i := slices.IndexFunc(v.best.events, func(e event) bool { return e.seq == seq })
	return h.at(seq).kind == stepSetAside && v.best.events[i].bridge == 0
}
