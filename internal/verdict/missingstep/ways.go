package missingstep

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A mark for one step moves an instance once, although it may lie before any of several stored steps. So each way remembers the marks
// that it has spent.

const (
	// maxWays bounds the ways to one state. Beyond it, the state counts as reached for nothing.
	maxWays = 8
	// maxCounted is the most steps of one mark that ways count.
	maxCounted = 8
)

// ways has the cheapest ways to some states. A way is the sorted list of the marks that it has spent.
type ways struct {
	// states has them in the order in which they were reached.
	states []string
	to     map[string][][]uint32
}

// add adds a way, and reports whether none was as cheap.
func (w *ways) add(state string, spent []uint32) bool {
	known := w.to[state]
	if slices.ContainsFunc(known, func(other []uint32) bool { return isPart(other, spent) }) {
		return false
	}
	if w.to == nil {
		w.to = map[string][][]uint32{}
	}
	if known == nil {
		w.states = append(w.states, state)
	}
	known = slices.DeleteFunc(slices.Clone(known), func(other []uint32) bool { return isPart(spent, other) })
	if len(known) == maxWays {
		known, spent = nil, nil
	}
	w.to[state] = append(known, spent)
	return true
}

// isPart reports whether a sorted list has each element of another one, as often.
func isPart(part, whole []uint32) bool {
	for _, id := range whole {
		if len(part) > 0 && part[0] == id {
			part = part[1:]
		}
	}
	return len(part) == 0
}

// stored returns the ways that have spent a mark.
func (w *ways) stored() (list []*statev1.Way) {
	for _, state := range union(w.states) {
		for _, spent := range w.to[state] {
			if len(spent) > 0 {
				list = append(list, &statev1.Way{State: state, Spent: spent})
			}
		}
	}
	return list
}

// idOf returns what stands for a mark in a way. Marks with one id share their steps.
func idOf(m *statev1.MissingStep) uint32 {
	b := binary.AppendVarint(binary.AppendVarint(nil, m.From), m.Until)
	for _, action := range m.Actions {
		b = append(b, action...)
	}
	return crc32.ChecksumIEEE(b)
}

// A purse has the marks that ways may spend, with their ids.
type purse struct {
	marks Steps
	ids   []uint32
	// steps has Steps.Most for each id.
	steps  map[uint32]uint32
	undone allowances
}

func (all Steps) purse() purse {
	p, alike := purse{marks: all, steps: map[uint32]uint32{}}, map[uint32]Steps{}
	for _, m := range all {
		id := idOf(m)
		p.ids, alike[id] = append(p.ids, id), append(alike[id], m)
		p.steps[id] = alike[id].Most()
	}
	return p
}

// pay returns each way that continues another one by a missing step with an action.
func (p purse) pay(spent []uint32, action string) (continued [][]uint32) {
	if action == spec.Internal {
		return [][]uint32{spent}
	}
	for i, m := range p.marks {
		id := p.ids[i]
		first, _ := slices.BinarySearch(spent, id)
		last := first + int(p.steps[id]) - 1
		switch {
		case len(m.Actions) > 0 && !slices.Contains(m.Actions, action):
		case p.steps[id] == 0 || p.steps[id] > maxCounted:
			return [][]uint32{spent}
		case last >= len(spent) || spent[last] != id:
			continued = append(continued, slices.Insert(slices.Clone(spent), first, id))
		}
	}
	return continued
}

// affords reports whether one of some ways can go on by a missing step with an action.
func (p purse) affords(some [][]uint32, action string) bool {
	return slices.ContainsFunc(some, func(spent []uint32) bool { return len(p.pay(spent, action)) > 0 })
}

// resume returns the ways to some states, as far as the stored ones have spent marks of the purse.
func (p purse) resume(states []string, stored []*statev1.Way) (w ways) {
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

// extend adds the ways on which the missing steps may have led further, the nearest states first.
func (p purse) extend(g Graph, w *ways) {
	if len(p.marks) == 0 {
		return
	}
	for queue := slices.Clone(w.states); len(queue) > 0; queue = queue[1:] {
		for _, t := range g.OutOf(queue[0]) {
			cheaper := false
			for _, spent := range w.to[t.From] {
				for _, way := range p.pay(spent, t.Action) {
					cheaper = w.add(t.To, way) || cheaper
				}
			}
			if cheaper {
				queue = append(queue, t.To)
			}
		}
	}
}
