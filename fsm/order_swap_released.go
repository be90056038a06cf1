package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// The levels below feature.Search swap close steps if an instance is correct then, and replay each order that they try.

// maxSwaps bounds the orders with swapped steps that one revision tries.
const maxSwaps = 24

// firstThatMaySwap returns the first step that is close to the one that arrived last, or else that step itself. If the last step is
// faulty, the steps before it count too, since their order may be to blame.
func (in *instance) firstThatMaySwap(faulty bool, c orderTolerance) uint64 {
	h, first := &in.history, in.seq
	for seq := in.seq; h.has(seq) && h.at(seq).passable() && in.seq-seq < maxClose; seq-- {
		for _, n := range in.closeTo(h.at(seq), seq-1, c) {
			if n < first && len(in.savedStatesBefore(n)) > 0 {
				first = n
			}
		}
		if !faulty {
			break
		}
	}
	return first
}

// legacySwapSearch looks for an order in which only close steps have changed places.
type legacySwapSearch struct {
	*orderSearch
	// original is the arrangement without swaps, and tried has those that were judged.
	original []int
	tried    [][]int
}

// trySwapsBeside tries swaps in the best order, and in that of a search which has not tried the order of arrival. That order may
// cure one fault, and stand in the way of the swap that cures all.
func (o *orderSearch) trySwapsBeside(byTime orderSearch) {
	asArrived := o.best != byTime.best
	o.trySwaps()
	if !asArrived || len(o.faults) == 0 {
		return
	}
	other := new(byTime)
	other.trySwaps()
	if len(other.faults) < len(o.faults) {
		*o = *other
	}
}

// trySwaps swaps close steps as long as that leaves only some of the faults, and no others.
func (o *orderSearch) trySwaps() {
	if len(o.faults) == 0 {
		return
	}
	best := timeline.Arrange(o.steps)
	w := legacySwapSearch{orderSearch: o, original: best, tried: [][]int{best}}
	if !w.anySwappable() {
		return
	}
	before := w.asBefore()
	if _, better := w.weigh(before); better {
		best = before
	}
	if cured := w.fit(); cured != nil {
		best = cured
	}
	for rank := w.firstFault(best, o.faults, 0); rank < len(best); rank = w.firstFault(best, o.faults, rank+1) {
		if cured := w.cure(best, rank); cured != nil {
			best, rank = cured, -1
		}
	}
	if !o.gaveUp {
		return
	}
	for _, f := range o.best.findings {
		if f.Kind == rules.Overdue && slices.Contains(o.faults, f.faultKey) {
			best = w.meetDeadline(best, f)
		}
	}
}

// meetDeadline puts a step that has missed a deadline before the step that would meet it, and returns the better arrangement. That
// takes one replay, for which there is room even after the search has given up.
func (w *legacySwapSearch) meetDeadline(list []int, f replayFinding) []int {
	rank := w.firstFault(list, []faultKey{f.faultKey}, 0)
	for to, i := range slices.Backward(list[:rank]) {
		st := w.draft.history.at(w.steps[i].Seq)
		meeting := rules.Step{Action: st.t.Action, Data: st.data, ID: w.draft.id, Meta: w.draft.meta, HeedsLeftOut: w.judge.entry.level >= feature.LeftOut}
		if !w.version.ruleSet.Meets(&meeting, f.Finding) {
			continue
		}
		moved := timeline.Swappable(w.maySwap).Pull(list, rank, to)
		if moved == nil {
			return list
		}
		if _, better := w.weigh(moved); better {
			return moved
		}
		break
	}
	return list
}

// maySwap is timeline.Swappable.
func (w *legacySwapSearch) maySwap(i, k int) bool {
	a, b, h := &w.steps[i], &w.steps[k], &w.draft.history
	return h.at(a.Seq).isCloseTo(h.at(b.Seq), w.judge.orderTolerance(w.version, w.draft)) && !a.Follows(b, i > k) && !b.Follows(a, k > i)
}

// anySwappable reports whether there is another order at all.
func (w *legacySwapSearch) anySwappable() bool {
	for rank := 1; rank < len(w.original); rank++ {
		if w.maySwap(w.original[rank-1], w.original[rank]) {
			return true
		}
	}
	return false
}

// fit is cure from an order without forbidden transitions. Finding that order takes no replay.
func (w *legacySwapSearch) fit() []int {
	if len(w.faults) == 0 {
		return nil
	}
	h, start := &w.draft.history, w.base.State
	if len(w.begins) > 0 {
		start = h.at(w.begins[0].seq).t.To
	}
	at := func(i int) *step { return h.at(w.steps[i].Seq) }
	moves := timeline.Moves{
		Leads: func(state string, i int) string { return w.leads(state, at(i)) },
		Stays: func(i int) bool { return w.version.keepsState(at(i).asked()) },
		Alike: func(i, k int) bool { return at(i).asked() == at(k).asked() },
	}
	list, _ := timeline.Swappable(w.maySwap).Fitting(w.original, start, moves)
	if list == nil {
		return nil
	}
	faults, better := w.weigh(list)
	if better {
		return list
	}
	if rank := w.firstFault(list, faults, 0); rank < len(list) {
		return w.cure(list, rank)
	}
	return nil
}

// leads returns the state after a step, or "" if the step is forbidden.
func (o *orderSearch) leads(state string, next *step) string {
	steps, err := o.judge.planAgain(nil, o.rec.key, o.version, state, next)
	if err != nil {
		return ""
	}
	for _, st := range steps {
		if !o.version.allowsByName(st.t) {
			return ""
		}
		state = st.t.To
	}
	return state
}

// asBefore returns the arrangement with the swaps that the instance has already, so that they need not be found again.
func (w *legacySwapSearch) asBefore() []int {
	h := &w.rec.live.history
	isNew := func(i int) bool { return !h.has(w.steps[i].Seq) }
	old := slices.DeleteFunc(slices.Clone(w.original), isNew)
	slices.SortFunc(old, func(a, b int) int { return cmp.Compare(h.rank(w.steps[a].Seq), h.rank(w.steps[b].Seq)) })
	for rank, i := range w.original {
		if isNew(i) {
			old = slices.Insert(old, rank, i)
		}
	}
	return old
}

// cure looks for a better arrangement than the best one, beginning with the fault at a place of list. It returns nil if it finds none.
// A swap that only moves the fault is followed up, since several steps may be out of order.
func (w *legacySwapSearch) cure(list []int, rank int) []int {
	type attempt struct {
		list []int
		rank int
	}
	earlier := w.faultsBefore(list, rank)
	for queue := []attempt{{list, rank}}; len(queue) > 0; queue = queue[1:] {
		for next := range timeline.Swappable(w.maySwap).Around(queue[0].list, queue[0].rank) {
			if len(w.tried) > maxSwaps {
				w.gaveUp = true
				return nil
			}
			faults, better := w.weigh(next)
			if better {
				return next
			}
			faults = slices.DeleteFunc(faults, func(f faultKey) bool { return slices.Contains(earlier, f) })
			if at := w.firstFault(next, faults, 0); at < len(next) {
				queue = append(queue, attempt{next, at})
			}
		}
		slices.SortStableFunc(queue[1:], func(a, b attempt) int { return b.rank - a.rank })
	}
	return nil
}

// faultsBefore returns the faults of the best order that are not at a place or later.
func (w *legacySwapSearch) faultsBefore(list []int, rank int) []faultKey {
	return slices.DeleteFunc(slices.Clone(w.faults), func(f faultKey) bool { return w.firstFault(list, []faultKey{f}, rank) < len(list) })
}

// firstFault returns the first place from one on whose step has one of some faults, or the length of the arrangement.
func (w *legacySwapSearch) firstFault(list []int, faults []faultKey, from int) int {
	for rank := from; rank < len(list); rank++ {
		if slices.ContainsFunc(faults, func(f faultKey) bool { return f.seq == w.steps[list[rank]].Seq }) {
			return rank
		}
	}
	return len(list)
}

// weigh replays a new arrangement that the evidence allows, and makes it the best one if it is better.
func (w *legacySwapSearch) weigh(list []int) (faults []faultKey, better bool) {
	if slices.ContainsFunc(w.tried, func(old []int) bool { return slices.Equal(old, list) }) {
		return nil, false
	}
	w.tried = append(w.tried, list)
	overtaken, allowed := timeline.Swappable(w.maySwap).Overtaken(list, w.original)
	if !allowed {
		return nil, false
	}
	steps := slices.Clone(w.steps)
	for _, i := range overtaken {
		steps[i].Choice |= timeline.Overtaken
	}
	r := w.replay(steps, list)
	if r.refused != nil {
		return nil, false
	}
	faults = w.faultsOf(r)
	better = w.improves(faults)
	if better {
		w.best, w.faults = r, faults
	}
	return faults, better
}
