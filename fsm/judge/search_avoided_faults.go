package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// If a search finds a better order than that by version and time, the faults that it avoids become possible deviations. But after a
// forbidden step that changes the state, further steps may be at fault only because they come in a wrong state. If pack is dated just
// before pay, both are forbidden, but only pack should be listed.
//
// So this file goes from the order by time to the better order, moving one step at a time. In each intermediate order, only the faults up
// to the first such forbidden step become possible deviations. Two separate races then give two of them, and one race gives one.

// An avoidedFault is a fault that an instance has in the order by version and time, and not in a better order that a search has found.
type avoidedFault struct {
	faultKey
	// name is the possible deviation that the instance gets for the fault.
	name *possible.Deviation
	// passingSeq is the sequence number of the step that overtakes another one in the order that avoids the fault.
	passingSeq uint64
}

// isForbiddenMove reports whether the fault is a forbidden step that changes the state, so that later faults may be mere consequences of
// it.
func (f avoidedFault) isForbiddenMove() bool {
	return f.kind == ledger.Step && f.name.Transition.From != f.name.Transition.To
}

// nameAvoided adds a possible deviation for each fault that the search's best order avoids. It adds it to the revised instance, and to
// those of its newly saved states that include the step whose move avoids the fault. timeOrder is the search as it was with the order by
// version and time, and busy is set if the instance has many races.
func (o *orderSearch) nameAvoided(timeOrder *orderSearch, busy bool) {
	found, in := o.avoidedFaults(timeOrder, busy), o.best.rec.Live
	found = append(found, o.excusedOnlyIn(timeOrder.best)...)
	in.Possible = withNames(in.Possible, found)
	for _, saved := range in.Saved {
		if saved.Seq > o.base.Seq { // this state is new and shared with nobody, so it may be changed in place
			begun := slices.DeleteFunc(slices.Clone(found), func(f avoidedFault) bool { return in.History.comesAfter(saved, f.passingSeq) })
			saved.Possible = withNames(saved.Possible, begun)
		}
	}
}

// excusedOnlyIn returns the faults that a missing step excuses in the replay r, and that do not occur at all in the search's best order.
// They must stay possible deviations, since the order of r may be the true one.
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

// excusedFaults has the possible deviations of the order by version and time that a missing step explains. Another order may lack that
// explanation, as when a further step comes between the two. The fault is no new one then, and stays excused.
type excusedFaults possible.List

// excusedFaults returns those of the search's best order, which must still be that by version and time.
func (o *orderSearch) excusedFaults() excusedFaults {
	if o.judge.Entry.Level < feature.PlainFaults {
		return nil
	}
	return excusedFaults(o.best.rec.Live.PossibleDeviations().Of(ledger.LacksStep))
}

// has reports whether f, a forbidden step or a broken rule, is among the excused faults. It is false for a deadline.
func (all excusedFaults) has(f faultKey) bool {
	return !f.isDeadline() && slices.ContainsFunc(all, func(d *possible.Deviation) bool {
		return d.Kind == f.kind && d.Rule == f.rule && slices.Contains(d.Seqs, f.seq)
	})
}

// withNames returns a copy of old, which has the possible deviations of an instance, with one added for each of the faults. It returns old
// itself if there are no faults. old may be nil.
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

// maxIntermediateOrders limits the work of telling which avoided faults are mere consequences of others. For that, a search goes from the
// order by time to its best order one move at a time, and replays at most this many orders between them. All avoided faults of the last one
// become possible deviations.
const maxIntermediateOrders = 16

// avoidedFaults returns those faults that the search's best order avoids, and that become possible deviations. timeOrder is the search as
// it was with the order by version and time. avoidedFaults goes from that order to the best one, moving one step at a time, and collects
// the faults that are no mere consequences of a forbidden step. If busy is set, the instance has too many races to tell which move mends a
// fault. It then takes all faults at once, unless one of them is a forbidden step that changes the state.
func (o *orderSearch) avoidedFaults(timeOrder *orderSearch, busy bool) (found []avoidedFault) {
	r, list, goal := timeOrder.best, o.arrangement(timeOrder.best), o.arrangement(o.best)
	byTime := list
	// These describe the order before the last move of a step: before has its avoided faults, leading those up to the first forbidden step
	// that changes the state, and moved those of the step that was then moved.
	var before, leading, moved []avoidedFault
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
		if persists { // the last move has not mended the last listed fault, so any faults of the moved step belong to another race
			found = withAvoided(found, moved)
		}
		// The last move has mended its fault, and the next one overtakes a step that no move has displaced.
		nextRace := !persists && list[rank] == byTime[rank]
		revealing := mended == 0 || nextRace && slices.ContainsFunc(leading, avoidedFault.isForbiddenMove)
		if !revealing { // a fault that the previous order lacked exists only in this intermediate order, and is left out
			faults = slices.DeleteFunc(faults, func(f avoidedFault) bool { return indexOfFault(before, f) < 0 })
		}
		if o.judge.Entry.Level >= feature.PlainFaults {
			faults = slices.DeleteFunc(faults, func(f avoidedFault) bool { return !slices.ContainsFunc(timeOrder.faults, f.matches) })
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

// avoidedIn returns the faults of the replay r that the search's best order lacks. Each is attributed to the next move toward that order,
// in which one request (the parameter passing) overtakes another (the parameter passed). Both are indexes in the order of arrival. Why
// their order is unproved becomes the reason of each fault's possible deviation.
func (o *orderSearch) avoidedIn(r *replayResult, passed, passing int) (list []avoidedFault) {
	if r.refused != nil {
		return nil
	}
	seq, reason := o.reasonForMove(passed, passing)
	own, best := o.faultsOf(r), o.faults
	if o.judge.Entry.Level >= feature.DistinctMisses {
		own, best = except(own, best), except(best, own)
	}
	for _, f := range unmatched(own, best) {
		name := o.judge.possibleToStore(o.version, r.nameOf(o.version, f))
		name.Reason = reason
		list = append(list, avoidedFault{f, name, seq})
	}
	return list
}

// blameNearestRaces attributes each avoided fault to the last race at or before its step, and gives it the reason why the order of that
// race is unproved. list and goal are two orders of the search's requests, and a race is a stretch in which they differ. If an earlier race
// were blamed, the possible deviation would outlast a late step that mends the fault.
func (o *orderSearch) blameNearestRaces(faults []avoidedFault, list, goal []int) {
	first, last := -1, -1 // the first and the last index of the latest stretch in which the orders list and goal differ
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

// reasonForMove describes a move in which one request (the parameter passing) overtakes another (the parameter passed). Both are indexes in
// the order of arrival. It returns the sequence number of the overtaking step, and why the order of the two is not proved.
func (o *orderSearch) reasonForMove(passed, passing int) (seq uint64, reason string) {
	h, seq := &o.draft.History, o.steps[passing].Seq
	return seq, h.At(o.steps[passed].Seq).whyUnordered(h.At(seq), o.judge.CloseStepCriteria(o.version, o.draft))
}

// withStepAt returns a copy of list, an order of steps, in which the element step has moved to the index rank.
func withStepAt(list []int, step, rank int) []int {
	others := slices.DeleteFunc(slices.Clone(list), func(i int) bool { return i == step })
	return slices.Insert(others, rank, step)
}

// except returns the elements of faults that others lacks.
func except(faults, others []faultKey) []faultKey {
	return slices.DeleteFunc(slices.Clone(faults), func(f faultKey) bool { return slices.Contains(others, f) })
}

// unmatched returns the elements of faults for which others, the faults of another order, does not have the same fault. Each element of
// others can match only one.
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

// upToForbiddenMove returns a copy of faults, sorted by the ranks of their steps in the history h. It leaves out the faults of all steps
// after the first forbidden step that changes the state, since they may be mere consequences of it.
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

// onlyKnownRules reports whether faults is not empty, and has only faults of rules that already have a fault in the list found. A rule is
// listed once as a possible deviation, so looking at further orders would then add nothing.
func onlyKnownRules(faults, found []avoidedFault) bool {
	isNew := func(f avoidedFault) bool {
		return f.rule == "" || !slices.ContainsFunc(found, func(old avoidedFault) bool { return old.rule == f.rule })
	}
	return len(faults) > 0 && !slices.ContainsFunc(faults, isNew)
}

func indexOfFault(list []avoidedFault, f avoidedFault) int {
	return slices.IndexFunc(list, func(other avoidedFault) bool { return other.faultKey == f.faultKey })
}

// withAvoided appends to the list found each element of faults that it lacks. A fault that is in the list already keeps the possible
// deviation that it has there.
func withAvoided(found, faults []avoidedFault) []avoidedFault {
	for _, f := range faults {
		if indexOfFault(found, f) < 0 {
			found = append(found, f)
		}
	}
	return found
}

// updateReasons brings the avoided faults in the list found up to date while a search goes toward its best order, one move of a step at a
// time. Each one that is still in faults, the faults before the next move, takes from there the moving step and the reason why its order is
// unproved. In the end, each fault names the move that mends it.
func updateReasons(found, faults []avoidedFault) {
	for _, f := range faults {
		if i := indexOfFault(found, f); i >= 0 {
			found[i].passingSeq, found[i].name.Reason = f.passingSeq, f.name.Reason
		}
	}
}
