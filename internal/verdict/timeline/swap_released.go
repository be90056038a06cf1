package timeline

import (
	"encoding/binary"
	"iter"
	"slices"
)

// This file has the legacy search for another order: the swaps of close steps that the levels below feature.Search try.

// Swappable reports whether nothing proves the order of two steps, which it gets as indexes.
type Swappable func(a, b int) bool

// Overtaken returns each step that stands in the arrangement list behind a step that follows it in the arrangement original. ok is false if
// such a pair of steps is not swappable.
func (may Swappable) Overtaken(list, original []int) (overtaken []int, ok bool) {
	places := make([]int, len(list))
	for place, i := range original {
		places[i] = place
	}
	for place, i := range list {
		passed := false
		for _, k := range list[:place] {
			if places[k] > places[i] && !may(i, k) {
				return nil, false
			}
			passed = passed || places[k] > places[i]
		}
		if passed {
			overtaken = append(overtaken, i)
		}
	}
	return overtaken, true
}

// Around yields the variants of the arrangement list that may cure a fault of the step at a rank, the likeliest first: a later step moves
// before the faulty step, the faulty step moves before an earlier step, or two earlier steps are swapped.
func (may Swappable) Around(list []int, place int) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		offer := func(from, to int) bool {
			moved := may.Pull(list, from, to)
			return moved == nil || yield(moved)
		}
		for d := 1; d < len(list); d++ {
			if !offer(place+d, place) || !offer(place, place-d) {
				return
			}
		}
		for at := place - 1; at > 0; at-- {
			if !offer(at, at-1) {
				return
			}
		}
	}
}

// Pull returns a copy of the arrangement list in which the step at rank from has moved before the step at rank to, together with the steps
// between them that must precede it. It returns nil if that is impossible.
func (may Swappable) Pull(list []int, from, to int) []int {
	if to < 0 || from >= len(list) || !may(list[from], list[to]) {
		return nil
	}
	pulled, passed := []int{list[from]}, []int(nil)
	for _, i := range slices.Backward(list[to:from]) {
		if slices.ContainsFunc(pulled, func(k int) bool { return !may(i, k) }) {
			pulled = slices.Insert(pulled, 0, i)
		} else {
			passed = slices.Insert(passed, 0, i)
		}
	}
	if pulled[0] == list[to] {
		return nil
	}
	return slices.Concat(list[:to], pulled, passed, list[from+1:])
}

// maxDeadEnds bounds how often the search of Fitting backtracks before it gives up.
const maxDeadEnds = 256

// Moves says what the steps of an arrangement do to the state.
type Moves struct {
	// Leads returns the state after a step, or "" if the step is forbidden.
	Leads func(state string, step int) string
	// Stays reports whether a step never changes the state, and Alike whether two steps always do the same.
	Stays func(step int) bool
	Alike func(a, b int) bool
}

// Fitting rearranges list so that each step is allowed in the state before it, beginning in the state start. It swaps steps as late as it
// can. It returns nil if it finds no such arrangement; unless gaveUp is set, there is none then.
func (may Swappable) Fitting(list []int, start string, m Moves) (fitting []int, gaveUp bool) {
	deadEnds := map[string]bool{}
	var search func(state string, rest []int) ([]int, bool)
	search = func(state string, rest []int) ([]int, bool) {
		place := searchKey(state, rest)
		var failed []int
		for n, i := range rest {
			if deadEnds[place] || len(deadEnds) >= maxDeadEnds {
				return nil, false
			}
			waits := slices.ContainsFunc(rest[:n], func(k int) bool { return !may(i, k) })
			noBetterThan := func(k int) bool { // it would let no step come that the failed one would not
				return m.Alike(i, k) && !slices.ContainsFunc(rest[n+1:], func(later int) bool { return may(k, later) && !may(i, later) })
			}
			if waits || slices.ContainsFunc(failed, noBetterThan) {
				continue
			}
			after := m.Leads(state, i)
			if after == "" {
				continue
			}
			if backwards, found := search(after, slices.Concat(rest[:n], rest[n+1:])); found {
				return append(backwards, i), true
			}
			if m.Stays(i) { // taking it cannot have been the mistake
				break
			}
			failed = append(failed, i)
		}
		deadEnds[place] = true
		return nil, len(rest) == 0
	}
	fitting, found := search(start, list)
	slices.Reverse(fitting)
	return fitting, !found && len(deadEnds) >= maxDeadEnds
}

// searchKey returns the key by which Fitting remembers a dead end: the state, and the steps that are not taken yet.
func searchKey(state string, rest []int) string {
	b := binary.AppendUvarint(nil, uint64(len(rest)))
	for _, i := range rest {
		b = binary.AppendUvarint(b, uint64(i))
	}
	return string(b) + state
}
