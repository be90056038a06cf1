package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// If the best order is not that by version and time, the faults that it avoids become possible deviations. But after a forbidden step that
// changes the state, further steps may be at fault only because they come in a wrong state. If pack is dated just before pay, both are
// forbidden, but only pack should be listed.
//
// So this file goes from the order by time to the best order, moving one step at a time. In each intermediate order, only the faults up to
// such a forbidden step get names. Two separate races then give two possible deviations, and one race gives one.

// An avoidedFault is a fault that the order by version and time has, and the best order lacks.
type avoidedFault struct {
	faultKey
	// name is the possible deviation that the instance gets for the fault.
	name *possible.Deviation
	// passingSeq is the sequence number of the step that moves before another one to avoid the fault.
	passingSeq uint64
}

// isForbiddenMove reports whether the fault is a forbidden step that changes the state, so that later faults may be mere consequences of
// it.
func (f avoidedFault) isForbiddenMove() bool {
	return f.kind == ledger.Step && f.name.Transition.From != f.name.Transition.To
}

// nameAvoided adds a possible deviation for each avoided fault to the instance of the best order, and to the states that its replay has
// saved after the swap. timeOrder is the search before it left the order by time, and busy is set if the instance has many races.
func (o *orderSearch) nameAvoided(timeOrder *orderSearch, busy bool) {
	found, in := o.avoidedFaults(timeOrder, busy), o.best.rec.Live
	found = append(found, o.excusedOnlyIn(timeOrder.best)...)
	in.Possible = withNames(in.Possible, found)
	for _, saved := range in.Saved {
		if saved.Seq > o.base.Seq { // the replay has saved this state, so it may be changed
			begun := slices.DeleteFunc(slices.Clone(found), func(f avoidedFault) bool { return in.History.comesAfter(saved, f.passingSeq) })
			saved.Possible = withNames(saved.Possible, begun)
		}
	}
}

// excusedOnlyIn returns the faults that a missing step excuses in the replay r, and that the best order lacks altogether. They stay
// possible deviations.
func (o *orderSearch) excusedOnlyIn(r *replayResult) (list []avoidedFault) {
	kept := possible.List(o.best.rec.Live.Possible.GetDeviations())
	for _, d := range possible.List(r.rec.Live.Possible.GetDeviations()).Of(ledger.LacksStep) {
		for _, seq := range d.Seqs {
			if o.draft.History.comesAfter(o.base, seq) && !kept.At(seq).Has(d) {
				list = append(list, avoidedFault{name: possible.OnlyAt(d, seq), passingSeq: seq})
			}
		}
	}
	return list
}

// withNames returns a copy of old with the possible deviations of faults added, or old itself if there are no faults. old may be nil.
func withNames(old *statev1.Possibilities, faults []avoidedFault) *statev1.Possibilities {
	if len(faults) == 0 {
		return old
	}
	next := copyOfPossibilities(old)
	for _, f := range faults {
		next.Deviations = possible.List(next.Deviations).With(f.name)
	}
	return next
}

// maxIntermediateOrders bounds the orders that avoidedFaults replays between the order by time and the best order. All faults of the last
// one get names.
const maxIntermediateOrders = 16

// avoidedFaults returns the avoided faults that become possible deviations. It goes from the order of timeOrder to the best order, one move
// of a step at a time, and collects the faults that are no mere consequences. If busy is set, there are too many moves to tell which one
// mends a fault. It then takes all faults at once, unless one of them is a forbidden step that changes the state.
func (o *orderSearch) avoidedFaults(timeOrder *orderSearch, busy bool) (found []avoidedFault) {
	r, list, goal := timeOrder.best, o.arrangement(timeOrder.best), o.arrangement(o.best)
	byTime := list
	var before, leading, moved []avoidedFault // all faults before the last move, the named ones, and those of the moved step
	for mended := 0; !slices.Equal(list, goal); mended++ {
		if mended > 0 {
			r = timeOrder.replay(timeOrder.steps, list)
		}
		rank := 0
		for list[rank] == goal[rank] {
			rank++
		}
		faults := o.avoidedIn(r, list[rank], goal[rank])
		persists := len(leading) > 0 && indexOfFault(faults, leading[len(leading)-1]) >= 0
		if persists { // the move was for another race, if any
			found = withAvoided(found, moved)
		}
		nextRace := !persists && list[rank] == byTime[rank] // no step is still being passed
		revealing := mended == 0 || nextRace && slices.ContainsFunc(leading, avoidedFault.isForbiddenMove)
		if !revealing { // a new fault exists only in this intermediate order
			faults = slices.DeleteFunc(faults, func(f avoidedFault) bool { return indexOfFault(before, f) < 0 })
		}
		updateReasons(found, faults)
		atOnce := busy && !slices.ContainsFunc(faults, avoidedFault.isForbiddenMove)
		if mended == maxIntermediateOrders || atOnce || onlyKnownRules(faults, found) {
			o.blameNearestRaces(faults, list, goal)
			updateReasons(found, faults)
			return withAvoided(found, faults)
		}
		before, leading = faults, upToForbiddenMove(faults, &r.rec.Live.History)
		found = withAvoided(found, leading)
		moved = slices.DeleteFunc(slices.Clone(faults), func(f avoidedFault) bool { return f.seq != o.steps[goal[rank]].Seq })
		list = withStepAt(list, goal[rank], rank)
	}
	return found
}

// avoidedIn returns the faults of the replay r that the best order lacks. They get their reason from the next move, in which the step with
// the index passing goes before the step with the index passed.
func (o *orderSearch) avoidedIn(r *replayResult, passed, passing int) (list []avoidedFault) {
	if r.refused != nil {
		return nil
	}
	seq, reason := o.reasonForMove(passed, passing)
	for _, f := range unmatched(o.faultsOf(r), o.faults) {
		name := r.nameOf(f)
		name.Reason = reason
		list = append(list, avoidedFault{f, name, seq})
	}
	return list
}

// blameNearestRaces attributes each fault to the last race at or before its step, where a race is a stretch in which the arrangements list
// and goal differ. With an earlier race, the possible deviation would outlast a late step that mends the fault.
func (o *orderSearch) blameNearestRaces(faults []avoidedFault, list, goal []int) {
	first, last := -1, -1 // the first and the last index in list of the latest race
	for rank, i := range list {
		if i != goal[rank] {
			if rank > last {
				first = rank
			}
			last = max(last, first+slices.Index(goal[first:], i))
		}
		for k := range faults {
			if f := &faults[k]; first >= 0 && f.seq == o.steps[i].Seq {
				f.passingSeq, f.name.Reason = o.reasonForMove(list[first], goal[first])
			}
		}
	}
}

// reasonForMove describes the move of the step with the index passing before the step with the index passed. It returns the sequence number
// of the moving step, and why the order of the two is not proved.
func (o *orderSearch) reasonForMove(passed, passing int) (seq uint64, reason string) {
	h, seq := &o.draft.History, o.steps[passing].Seq
	return seq, h.At(o.steps[passed].Seq).whyUnordered(h.At(seq), o.judge.CloseStepCriteria(o.version, o.draft))
}

// withStepAt returns a copy of the arrangement list in which step has moved to the index rank.
func withStepAt(list []int, step, rank int) []int {
	others := slices.DeleteFunc(slices.Clone(list), func(i int) bool { return i == step })
	return slices.Insert(others, rank, step)
}

// unmatched returns the faults that have no match in others. Each element of others can match only one fault.
func unmatched(faults, others []faultKey) (rest []faultKey) {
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

// upToForbiddenMove returns a copy of faults that is sorted by the ranks of their steps in h, and ends with the faults of the first
// forbidden step that changes the state.
func upToForbiddenMove(faults []avoidedFault, h *StepHistory) []avoidedFault {
	rank := func(f avoidedFault) uint64 {
		if !h.Has(f.seq) {
			return 0
		}
		return h.Rank(f.seq)
	}
	list := slices.Clone(faults)
	slices.SortStableFunc(list, func(a, b avoidedFault) int { return cmp.Compare(rank(a), rank(b)) })
	firstMove := slices.IndexFunc(list, avoidedFault.isForbiddenMove)
	if firstMove < 0 {
		return list
	}
	last := rank(list[firstMove])
	return slices.DeleteFunc(list, func(f avoidedFault) bool { return rank(f) > last })
}

// onlyKnownRules reports whether there are faults, and each is of a rule that a fault in found is of too. Further moves would then bring no
// new possible deviation.
func onlyKnownRules(faults, found []avoidedFault) bool {
	isNew := func(f avoidedFault) bool {
		return f.rule == "" || !slices.ContainsFunc(found, func(old avoidedFault) bool { return old.rule == f.rule })
	}
	return len(faults) > 0 && !slices.ContainsFunc(faults, isNew)
}

func indexOfFault(list []avoidedFault, f avoidedFault) int {
	return slices.IndexFunc(list, func(other avoidedFault) bool { return other.faultKey == f.faultKey })
}

// withAvoided appends to found those of faults that it lacks. A fault keeps the name with which it was first found.
func withAvoided(found, faults []avoidedFault) []avoidedFault {
	for _, f := range faults {
		if indexOfFault(found, f) < 0 {
			found = append(found, f)
		}
	}
	return found
}

// updateReasons gives each fault in found that is also in faults the reason and the moving step that it has there, which describe the next
// move. In the end, each fault names the move that mends it.
func updateReasons(found, faults []avoidedFault) {
	for _, f := range faults {
		if i := indexOfFault(found, f); i >= 0 {
			found[i].passingSeq, found[i].name.Reason = f.passingSeq, f.name.Reason
		}
	}
}
