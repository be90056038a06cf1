package missingstep

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// One missing step moves an instance once, although it may lie before any of several stored steps. So each path to a state remembers the
// missing steps that it has spent.

const (
	// maxPaths bounds the paths that a pathSet keeps to one state. Beyond it, the state counts as reached without any missing step.
	maxPaths = 8
	// maxCounted is the largest number of steps in one entry that paths count. An entry with more can be used any number of times.
	maxCounted = 8
)

// A pathSet has the states in which an instance may be, each with the cheapest paths to it. A path is the sorted list of the ids of the
// missing steps that it has spent (see idOf). No path to a state spends all that another path to that state does.
//
// An unpaid order whose pay is missing has the empty path to unpaid, and a path to paid that has spent pay. The second path cannot use that
// missing step again.
type pathSet struct {
	// states has the states in the order in which they were reached, and to has the paths to each.
	states []string
	to     map[string][][]uint32
}

// add adds the path spent to a state, and drops the costlier paths to it. It returns false, and adds nothing, if the state has a path that
// spends a subset of the same missing steps.
func (w *pathSet) add(state string, spent []uint32) bool {
	known := w.to[state]
	if slices.ContainsFunc(known, func(other []uint32) bool { return isSubset(other, spent) }) {
		return false
	}
	if w.to == nil {
		w.to = map[string][][]uint32{}
	}
	if known == nil {
		w.states = append(w.states, state)
	}
	known = slices.DeleteFunc(slices.Clone(known), func(other []uint32) bool { return isSubset(spent, other) })
	if len(known) == maxPaths {
		known, spent = nil, nil
	}
	w.to[state] = append(known, spent)
	return true
}

// isSubset reports whether whole has each element of part, at least as often. Both lists are sorted.
func isSubset(part, whole []uint32) bool {
	for _, id := range whole {
		if len(part) > 0 && part[0] == id {
			part = part[1:]
		}
	}
	return len(part) == 0
}

// stored returns the paths in their stored form, sorted by state. It leaves out the paths that have spent nothing.
func (w *pathSet) stored() (list []*statev1.Way) {
	for _, state := range union(w.states) {
		for _, spent := range w.to[state] {
			if len(spent) > 0 {
				list = append(list, &statev1.Way{State: state, Spent: spent})
			}
		}
	}
	return list
}

// idOf returns the id by which paths refer to the entry of a missing step: a hash of its times and actions. Entries with the same id pool
// their steps.
func idOf(m *statev1.MissingStep) uint32 {
	b := binary.AppendVarint(binary.AppendVarint(nil, m.From), m.Until)
	for _, action := range m.Actions {
		b = append(b, action...)
	}
	return crc32.ChecksumIEEE(b)
}

// A stepBudget has the missing steps that a path may spend to move an instance to another state, and how often it may spend each. With one
// missing pay, a path can take one transition with the action pay. Spending changes the path, never the budget.
type stepBudget struct {
	entries Steps
	// ids has the id of each entry, at the same index.
	ids []uint32
	// limits has for each id how often a path may spend it. 0 means any number of times.
	limits map[uint32]uint32
	undone undoBudgets
}

// stepBudget returns the budget of these missing steps. The caller adds the undone steps.
func (all Steps) stepBudget() stepBudget {
	p, alike := stepBudget{entries: all, limits: map[uint32]uint32{}}, map[uint32]Steps{}
	for _, m := range all {
		id := idOf(m)
		p.ids, alike[id] = append(p.ids, id), append(alike[id], m)
		p.limits[id] = alike[id].Most()
	}
	return p
}

// spend returns each path that continues the path spent by one missing step with the action. There is none if the budget has no such step
// left. An internal step is free, and so is a step of an entry that is not counted.
func (p stepBudget) spend(spent []uint32, action string) (continued [][]uint32) {
	if action == spec.Internal {
		return [][]uint32{spent}
	}
	for i, m := range p.entries {
		id := p.ids[i]
		first, _ := slices.BinarySearch(spent, id)
		last := first + int(p.limits[id]) - 1
		switch {
		case len(m.Actions) > 0 && !slices.Contains(m.Actions, action):
		case p.limits[id] == 0 || p.limits[id] > maxCounted:
			return [][]uint32{spent}
		case last >= len(spent) || spent[last] != id:
			continued = append(continued, slices.Insert(slices.Clone(spent), first, id))
		}
	}
	return continued
}

// canSpend reports whether one of the given paths can go on by a missing step with the action.
func (p stepBudget) canSpend(some [][]uint32, action string) bool {
	return slices.ContainsFunc(some, func(spent []uint32) bool { return len(p.spend(spent, action)) > 0 })
}

// resume returns the paths to the given states, from the stored paths of an earlier step. It drops the ids that the budget lacks. A state
// without a stored path gets the empty path.
func (p stepBudget) resume(states []string, stored []*statev1.Way) (w pathSet) {
	isOver := func(id uint32) bool { return !slices.Contains(p.ids, id) && !p.undone.knows(id) }
	for _, state := range states {
		for _, way := range stored {
			if way.State == state {
				w.add(state, slices.DeleteFunc(slices.Clone(way.Spent), isOver))
			}
		}
		if w.to[state] == nil {
			w.add(state, nil)
		}
	}
	return w
}

// extend adds to w the paths on which the missing steps may have led the instance further, the nearest states first.
func (p stepBudget) extend(g Graph, w *pathSet) {
	if len(p.entries) == 0 {
		return
	}
	for queue := slices.Clone(w.states); len(queue) > 0; queue = queue[1:] {
		for _, t := range g.OutOf(queue[0]) {
			cheaper := false
			for _, spent := range w.to[t.From] {
				for _, way := range p.spend(spent, t.Action) {
					cheaper = w.add(t.To, way) || cheaper
				}
			}
			if cheaper {
				queue = append(queue, t.To)
			}
		}
	}
}
