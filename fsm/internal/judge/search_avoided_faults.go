package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// avoidedFault is a fault that the best order avoids.
type avoidedFault struct {
	faultKey
	name *possible.Deviation
	// passing is the step that passes another one to avoid the fault.
	passing uint64
}

// strays reports whether the fault is a forbidden step that changes the state.
func (f avoidedFault) strays() bool {
	return f.kind == ledger.Step && f.name.Transition.From != f.name.Transition.To
}

// nameAvoided gives the best order its possible deviations. plain is the search before it has left the order by time.
func (o *orderSearch) nameAvoided(plain *orderSearch, busy bool) {
	found, in := o.avoidedSince(plain, busy), o.best.rec.Live
	found = append(found, o.excusedOnlyIn(plain.best)...)
	in.Possible = withNames(in.Possible, found)
	for _, saved := range in.Saved {
		if saved.Seq > o.base.Seq { // the replay has made it
			begun := slices.DeleteFunc(slices.Clone(found), func(f avoidedFault) bool { return in.History.comesAfter(saved, f.passing) })
			saved.Possible = withNames(saved.Possible, begun)
		}
	}
}

// excusedOnlyIn returns the faults that a missing step explains in a replay, and that the best order lacks.
func (o *orderSearch) excusedOnlyIn(r *replayResult) (list []avoidedFault) {
	kept := possible.List(o.best.rec.Live.Possible.GetDeviations())
	for _, d := range possible.List(r.rec.Live.Possible.GetDeviations()).Of(ledger.LacksStep) {
		for _, seq := range d.Seqs {
			if o.draft.History.comesAfter(o.base, seq) && !kept.At(seq).Has(d) {
				list = append(list, avoidedFault{name: possible.OnlyAt(d, seq), passing: seq})
			}
		}
	}
	return list
}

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

// If the best order is not that by time, the faults that it avoids are possible deviations. But after a forbidden step that changes
// the state, further steps are at fault only because they come in a wrong state. So the order by time is mended one step at a time,
// and in each order on the way, only the faults up to such a step get names. Two races then have two names, and a handover has one.

// maxMended bounds the orders on that way. All faults of the last one get names.
const maxMended = 16

// avoidedSince goes from the order by time to the best order, and returns the faults on the way that get names. A busy instance has
// too many moves to tell which one mends a fault. So it goes that way only for the sake of a step that strays.
func (o *orderSearch) avoidedSince(plain *orderSearch, busy bool) (found []avoidedFault) {
	r, list, goal := plain.best, o.arrangement(plain.best), o.arrangement(o.best)
	byTime := list
	var before, leading, moved []avoidedFault // of the order before the last move
	for mended := 0; !slices.Equal(list, goal); mended++ {
		if mended > 0 {
			r = plain.replay(plain.steps, list)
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
		revealing := mended == 0 || nextRace && slices.ContainsFunc(leading, avoidedFault.strays)
		if !revealing { // a new fault is only one of the way
			faults = slices.DeleteFunc(faults, func(f avoidedFault) bool { return indexOfFault(before, f) < 0 })
		}
		renewCauses(found, faults)
		atOnce := busy && !slices.ContainsFunc(faults, avoidedFault.strays)
		if mended == maxMended || atOnce || onlyKnownRules(faults, found) {
			o.blameNearestRaces(faults, list, goal)
			renewCauses(found, faults)
			return withAvoided(found, faults)
		}
		before, leading = faults, untilWrongState(faults, &r.rec.Live.History)
		found = withAvoided(found, leading)
		moved = slices.DeleteFunc(slices.Clone(faults), func(f avoidedFault) bool { return f.seq != o.steps[goal[rank]].Seq })
		list = moveTo(list, goal[rank], rank)
	}
	return found
}

// avoidedIn returns the faults of a replay that the best order lacks. It is mended next by letting one step pass another.
func (o *orderSearch) avoidedIn(r *replayResult, passed, passing int) (list []avoidedFault) {
	if r.refused != nil {
		return nil
	}
	seq, reason := o.causeOfMove(passed, passing)
	for _, f := range unmatched(o.faultsOf(r), o.faults) {
		name := r.nameOf(f)
		name.Reason = reason
		list = append(list, avoidedFault{f, name, seq})
	}
	return list
}

// blameNearestRaces gives each fault the last race up to its step as the cause. With an earlier race as the cause, the name would
// outlast a late step that mends the fault.
func (o *orderSearch) blameNearestRaces(faults []avoidedFault, list, goal []int) {
	first, last := -1, -1 // the places of the steps that change places with each other
	for rank, i := range list {
		if i != goal[rank] {
			if rank > last {
				first = rank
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
	h, seq := &o.draft.History, o.steps[passing].Seq
	return seq, h.At(o.steps[passed].Seq).whyUnordered(h.At(seq), o.judge.OrderTolerance(o.version, o.draft))
}

// moveTo returns an arrangement in which a step has moved forward to a place.
func moveTo(list []int, step, rank int) []int {
	others := slices.DeleteFunc(slices.Clone(list), func(i int) bool { return i == step })
	return slices.Insert(others, rank, step)
}

// unmatched returns the faults that others do not match, one for one.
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

// untilWrongState returns faults in the order of their steps, up to the first forbidden step that changes the state.
func untilWrongState(faults []avoidedFault, h *StepHistory) []avoidedFault {
	rank := func(f avoidedFault) uint64 {
		if !h.Has(f.seq) {
			return 0
		}
		return h.Rank(f.seq)
	}
	list := slices.Clone(faults)
	slices.SortStableFunc(list, func(a, b avoidedFault) int { return cmp.Compare(rank(a), rank(b)) })
	strays := slices.IndexFunc(list, avoidedFault.strays)
	if strays < 0 {
		return list
	}
	last := rank(list[strays])
	return slices.DeleteFunc(list, func(f avoidedFault) bool { return rank(f) > last })
}

// onlyKnownRules reports whether there are faults, and all are of rules that have been found. Mending them would bring no new name.
func onlyKnownRules(faults, found []avoidedFault) bool {
	isNew := func(f avoidedFault) bool {
		return f.rule == "" || !slices.ContainsFunc(found, func(old avoidedFault) bool { return old.rule == f.rule })
	}
	return len(faults) > 0 && !slices.ContainsFunc(faults, isNew)
}

func indexOfFault(list []avoidedFault, f avoidedFault) int {
	return slices.IndexFunc(list, func(other avoidedFault) bool { return other.faultKey == f.faultKey })
}

// withAvoided adds faults to those that were found. A fault keeps its first name.
func withAvoided(found, faults []avoidedFault) []avoidedFault {
	for _, f := range faults {
		if indexOfFault(found, f) < 0 {
			found = append(found, f)
		}
	}
	return found
}

// renewCauses gives the faults that are still there the cause of the next move. In the end, each has that of the move that mends it.
func renewCauses(found, faults []avoidedFault) {
	for _, f := range faults {
		if i := indexOfFault(found, f); i >= 0 {
			found[i].passing, found[i].name.Reason = f.passing, f.name.Reason
		}
	}
}
