package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// If the best order is not that by time, the faults that it avoids are possible deviations. But after a forbidden step that changes
// the state, further steps are at fault only because they come in a wrong state. So the order by time is mended one step at a time,
// and in each order on the way, only the faults up to such a step get names. Two races then have two names, and a handover has one.

// maxMended bounds the orders on that way. All faults of the last one get names.
const maxMended = 16

// avoided is a fault that the best order avoids.
type avoided struct {
	fault
	name *possible.Deviation
	// passing is the step that passes another one to avoid the fault.
	passing uint64
}

// strays reports whether the fault is a forbidden step that changes the state.
func (f avoided) strays() bool {
	return f.kind == ledger.Step && f.name.Transition.From != f.name.Transition.To
}

// nameAvoided gives the best order its possible deviations. plain is the search before it has left the order by time.
func (o *orderSearch) nameAvoided(plain *orderSearch, busy bool) {
	found, in := o.avoidedSince(plain, busy), o.best.rec.live
	found = append(found, o.excusedOnlyIn(plain.best)...)
	in.possible = withNames(in.possible, found)
	for _, saved := range in.saved {
		if saved.Seq > o.base.Seq { // the replay has made it
			begun := slices.DeleteFunc(slices.Clone(found), func(f avoided) bool { return in.history.comesAfter(saved, f.passing) })
			saved.Possible = withNames(saved.Possible, begun)
		}
	}
}

// excusedOnlyIn returns the faults that a missing step explains in a replay, and that the best order lacks.
func (o *orderSearch) excusedOnlyIn(r *replay) (list []avoided) {
	kept := possible.List(o.best.rec.live.possible.GetDeviations())
	for _, d := range possible.List(r.rec.live.possible.GetDeviations()).Of(ledger.LacksStep) {
		for _, seq := range d.Seqs {
			if o.draft.history.comesAfter(o.base, seq) && !kept.At(seq).Has(d) {
				list = append(list, avoided{name: possible.OnlyAt(d, seq), passing: seq})
			}
		}
	}
	return list
}

func withNames(old *statev1.Possibilities, faults []avoided) *statev1.Possibilities {
	if len(faults) == 0 {
		return old
	}
	next := copyOfPossibilities(old)
	for _, f := range faults {
		next.Deviations = possible.List(next.Deviations).With(f.name)
	}
	return next
}

// avoidedSince goes from the order by time to the best order, and returns the faults on the way that get names. A busy instance has
// too many moves to tell which one mends a fault. So it goes that way only for the sake of a step that strays.
func (o *orderSearch) avoidedSince(plain *orderSearch, busy bool) (found []avoided) {
	r, list, goal := plain.best, o.arrangement(plain.best), o.arrangement(o.best)
	byTime := list
	var before, leading, moved []avoided // of the order before the last move
	for mended := 0; !slices.Equal(list, goal); mended++ {
		if mended > 0 {
			r = plain.replay(plain.steps, list)
		}
		place := 0
		for list[place] == goal[place] {
			place++
		}
		faults := o.avoidedIn(r, list[place], goal[place])
		persists := len(leading) > 0 && indexOfFault(faults, leading[len(leading)-1]) >= 0
		if persists { // the move was for another race, if any
			found = withAvoided(found, moved)
		}
		nextRace := !persists && list[place] == byTime[place] // no step is still being passed
		revealing := mended == 0 || nextRace && slices.ContainsFunc(leading, avoided.strays)
		if !revealing { // a new fault is only one of the way
			faults = slices.DeleteFunc(faults, func(f avoided) bool { return indexOfFault(before, f) < 0 })
		}
		renewCauses(found, faults)
		atOnce := busy && !slices.ContainsFunc(faults, avoided.strays)
		if mended == maxMended || atOnce || onlyKnownRules(faults, found) {
			o.blameNearestRaces(faults, list, goal)
			renewCauses(found, faults)
			return withAvoided(found, faults)
		}
		before, leading = faults, untilWrongState(faults, &r.rec.live.history)
		found = withAvoided(found, leading)
		moved = slices.DeleteFunc(slices.Clone(faults), func(f avoided) bool { return f.seq != o.steps[goal[place]].Seq })
		list = moveTo(list, goal[place], place)
	}
	return found
}

// blameNearestRaces gives each fault the last race up to its step as the cause. With an earlier race as the cause, the name would
// outlast a late step that mends the fault.
func (o *orderSearch) blameNearestRaces(faults []avoided, list, goal []int) {
	first, last := -1, -1 // the places of the steps that change places with each other
	for place, i := range list {
		if i != goal[place] {
			if place > last {
				first = place
			}
			last = max(last, first+slices.Index(goal[first:], i))
		}
		for k := range faults {
			if f := &faults[k]; first >= 0 && f.seq == o.steps[i].Seq {
				f.passing, f.name.Reason = o.causeOfMove(list[first], goal[first])
			}
		}
	}
}

// causeOfMove returns the sequence number of a step that passes another one, and why it may.
func (o *orderSearch) causeOfMove(passed, passing int) (seq uint64, reason string) {
	h, seq := &o.draft.history, o.steps[passing].Seq
	return seq, h.at(o.steps[passed].Seq).whyUnordered(h.at(seq), o.judge.closeness(o.p, o.draft))
}

// keepEarlierNames keeps the possible deviations that a replay lacks only because the present version allows more than that of their
// step, as during a rollout.
func (a *adopter) keepEarlierNames() {
	for _, d := range a.was.possible.GetDeviations() {
		for _, seq := range d.Seqs {
			now := possible.List(a.now.possible.GetDeviations())
			if seq <= a.was.migrated && !now.At(seq).Has(d) && a.isLoosened(d, seq) {
				a.now.editPossible().Deviations = now.With(possible.OnlyAt(d, seq))
			}
		}
	}
}

// isLoosened reports whether the present version may allow what a possible deviation holds against a step from before a migration.
func (a *adopter) isLoosened(d *possible.Deviation, seq uint64) bool {
	if d.Kind == ledger.Step {
		t := transitionOf(d.Transition)
		return a.p.allowsByName(t) || a.p.rollout != nil && a.p.rollout.bridge.allowsByName(t)
	}
	then, _ := a.versions.at(seq, a.p, nil)
	change := rules.Compare(then.ruleSet, a.p.ruleSet)
	if d.Kind == ledger.Timeout {
		return !change.SameTimeout(d.Transition.GetFrom(), then.rules.timeout == a.p.rules.timeout)
	}
	return !change.SameRule(d.Rule)
}

// arrangement returns the indexes of the steps in the order of a replay.
func (o *orderSearch) arrangement(r *replay) (list []int) {
	for _, e := range r.events[len(o.begins):] {
		list = append(list, slices.IndexFunc(o.events, func(own event) bool { return own.seq == e.seq }))
	}
	return list
}

// moveTo returns an arrangement in which a step has moved forward to a place.
func moveTo(list []int, step, place int) []int {
	others := slices.DeleteFunc(slices.Clone(list), func(i int) bool { return i == step })
	return slices.Insert(others, place, step)
}

// avoidedIn returns the faults of a replay that the best order lacks. It is mended next by letting one step pass another.
func (o *orderSearch) avoidedIn(r *replay, passed, passing int) (list []avoided) {
	if r.refused != nil {
		return nil
	}
	seq, reason := o.causeOfMove(passed, passing)
	for _, f := range unmatched(o.faultsOf(r), o.faults) {
		name := r.nameOf(f)
		name.Reason = reason
		list = append(list, avoided{f, name, seq})
	}
	return list
}

// unmatched returns the faults that others do not match, one for one.
func unmatched(faults, others []fault) (rest []fault) {
	others = slices.Clone(others)
	for _, f := range faults {
		if i := slices.IndexFunc(others, f.matches); i < 0 {
			rest = append(rest, f)
		} else {
			others = slices.Delete(others, i, i+1)
		}
	}
	return rest
}

// matches reports whether two orders have the same fault. Two missed deadlines match whichever steps have opened them.
func (f fault) matches(o fault) bool {
	if f.isOfDeadline() {
		o.seq = f.seq
	}
	return o == f
}

// nameOf returns the possible deviation for a fault of a replay, without its reason.
func (r *replay) nameOf(f fault) *possible.Deviation {
	h := &r.rec.live.history
	switch {
	case f.kind == ledger.Timeout && f.key == "":
		return possible.OfTimeout(h.at(f.seq).t.To, f.seq)
	case f.kind == ledger.Timeout:
		return possible.OfTimeout(f.key, f.seq)
	case f.kind != ledger.Step:
		return &possible.Deviation{Kind: f.kind, Rule: f.rule, Seqs: []uint64{f.seq}}
	}
	seq := f.seq
	if bridge := h.before(seq); h.at(seq).judgement == nil && h.has(bridge) { // the fault is that of the step which leads to its old state
		seq = bridge
	}
	return possible.OfStep(*h.at(seq).t, f.seq)
}

// whyUnordered returns the reason of a possible deviation that two steps avoid by changing places.
func (st *step) whyUnordered(o *step, c closeness) string {
	bothVersioned := st.source == ownRow && o.source == ownRow
	switch near := st.isCloseTo(o, c); {
	case !near && (st.hasSkewOfSource() || o.hasSkewOfSource()):
		return possible.SourceClock
	case !near, st.mayBeSkewed(o, c):
		return possible.Clocks
	case bothVersioned && st.rare.GetMajor() == o.rare.GetMajor():
		return possible.SameVersion
	case !st.hasReporterOf(o):
		return possible.TwoReporters
	}
	return possible.CloseSteps
}

// hasSkewOfSource reports whether the clock_skew of its mapping has given a late step more tolerance than its specification.
func (st *step) hasSkewOfSource() bool {
	return st.is(ofSource) && st.database == 0 && st.rare.GetToleranceNanos() != 0
}

// untilWrongState returns faults in the order of their steps, up to the first forbidden step that changes the state.
func untilWrongState(faults []avoided, h *history) []avoided {
	place := func(f avoided) uint64 {
		if !h.has(f.seq) {
			return 0
		}
		return h.place(f.seq)
	}
	list := slices.Clone(faults)
	slices.SortStableFunc(list, func(a, b avoided) int { return cmp.Compare(place(a), place(b)) })
	strays := slices.IndexFunc(list, avoided.strays)
	if strays < 0 {
		return list
	}
	last := place(list[strays])
	return slices.DeleteFunc(list, func(f avoided) bool { return place(f) > last })
}

// onlyKnownRules reports whether there are faults, and all are of rules that have been found. Mending them would bring no new name.
func onlyKnownRules(faults, found []avoided) bool {
	isNew := func(f avoided) bool {
		return f.rule == "" || !slices.ContainsFunc(found, func(old avoided) bool { return old.rule == f.rule })
	}
	return len(faults) > 0 && !slices.ContainsFunc(faults, isNew)
}

func indexOfFault(list []avoided, f avoided) int {
	return slices.IndexFunc(list, func(other avoided) bool { return other.fault == f.fault })
}

// withAvoided adds faults to those that were found. A fault keeps its first name.
func withAvoided(found, faults []avoided) []avoided {
	for _, f := range faults {
		if indexOfFault(found, f) < 0 {
			found = append(found, f)
		}
	}
	return found
}

// renewCauses gives the faults that are still there the cause of the next move. In the end, each has that of the move that mends it.
func renewCauses(found, faults []avoided) {
	for _, f := range faults {
		if i := indexOfFault(found, f); i >= 0 {
			found[i].passing, found[i].name.Reason = f.passing, f.name.Reason
		}
	}
}
