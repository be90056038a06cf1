// Package rows keeps what an instance remembers about the rows of a database, whatever its rules are: the keys of the steps that
// count once, the actions whose past it was told, and its links. Package rules has the totals that a past gives.
//
// All this is part of the replicated state, so a change of any result raises the feature level.
package rows

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Memory is what one instance remembers. Its methods replace the record and never change it, so a copy is a snapshot. The zero
// value is that of an instance which uses none of this.
type Memory struct{ Record *statev1.RowsRecord }

// edit returns a new record that shares its lists with the old one.
func (m *Memory) edit() *statev1.RowsRecord {
	r := m.Record
	m.Record = &statev1.RowsRecord{
		Keys: r.GetKeys(), MoreKeys: r.GetMoreKeys(), Gap: r.GetGap(), Whole: r.GetWhole(), Unfinished: r.GetUnfinished(), Open: r.GetOpen(),
		OpenActions: r.GetOpenActions(), Unrecorded: r.GetUnrecorded(), Links: r.GetLinks(), MoreLinks: r.GetMoreLinks(),
	}
	return m.Record
}

// Size returns about how many bytes the memory takes.
func (m Memory) Size() int {
	if m.Record == nil {
		return 0
	}
	size := 32 + 8*len(m.Record.Keys)
	if links := m.Record.Links; len(links) > 0 {
		size += len(links) * (2 + len(links[0]))
	}
	return size
}

// Link adds links.
func (m *Memory) Link(links []string) {
	if all, cut, changed := newest(m.Record.GetLinks(), links, spec.MaxLinks); changed {
		r := m.edit()
		r.Links, r.MoreLinks = all, r.MoreLinks || cut
	}
}

// Novelty is whether a step that counts once is new.
type Novelty uint8

// The values of Novelty.
const (
	New Novelty = iota
	Repeated
	// MaybeRepeated: the instance does not know the key, but may have had it unseen.
	MaybeRepeated
)

// Judge returns whether a step is new. once may be nil. before is the past that comes with the step, or nil.
func (m Memory) Judge(action string, once *typesv1.Once, before *statev1.PastPart, adopted bool) Novelty {
	r := m.Record
	switch {
	case once == nil || once.Ends || once.Inserted:
		return New
	case slices.Contains(r.GetKeys(), once.Key):
		return Repeated
	case once.Fresh:
		return New
	case r.GetMoreKeys(), (adopted || r.GetGap()) && !slices.Contains(r.GetWhole(), action), slices.Contains(r.GetUnfinished(), action),
		slices.Contains(before.GetActions(), action), slices.Contains(before.GetOpeningActions(), action):
		return MaybeRepeated
	}
	return New
}

// Note remembers or forgets the key of a step. once may be nil.
func (m *Memory) Note(once *typesv1.Once) {
	if once != nil && !once.Ends {
		m.addKeys([]uint64{once.Key})
	} else if i := slices.Index(m.Record.GetKeys(), once.GetKey()); i >= 0 {
		r := m.edit()
		r.Keys = slices.Concat(r.Keys[:i], r.Keys[i+1:])
	}
}

func (m *Memory) addKeys(keys []uint64) {
	if all, cut, changed := newest(m.Record.GetKeys(), keys, spec.MaxOnceKeys); changed {
		r := m.edit()
		r.Keys, r.MoreKeys = all, r.MoreKeys || cut
	}
}

// Drop notes that a step which may be new is in no history.
func (m *Memory) Drop(action string) {
	r := m.edit()
	r.Unrecorded = union(r.Unrecorded, []string{action})
}

// Gap notes that the instance may have taken steps that nobody has seen. It ends an open past, whose further parts would be too old.
func (m *Memory) Gap() {
	r := m.edit()
	r.Gap, r.Whole, r.Open, r.OpenActions = true, nil, false, nil
}

// Expects reports whether a part of a past is a first one, or continues an open past.
func (m Memory) Expects(part *statev1.PastPart) bool { return !part.Continues || m.Record.GetOpen() }

// Take notes a part that Expects accepts. recorded reports whether the history has just the steps that the part has for an action.
// It is nil for an adopted instance, whose history never stands for its past.
func (m *Memory) Take(part *statev1.PastPart, recorded func(action string) bool) {
	actions := m.Record.GetOpenActions()
	if !part.Continues {
		actions = union(part.Actions, part.OpeningActions)
	}
	keys := make([]uint64, 0, len(part.Steps))
	for _, st := range part.Steps {
		if st.Once != 0 && slices.Contains(actions, st.Action) {
			keys = append(keys, st.Once)
		}
	}
	m.addKeys(keys)
	r := m.edit()
	if r.Open, r.OpenActions = part.More, nil; part.More {
		r.OpenActions, r.Unfinished = actions, union(r.Unfinished, actions)
		return
	}
	if recorded != nil {
		r.Unrecorded = without(union(r.Unrecorded, actions), func(action string) bool {
			switch {
			case !slices.Contains(actions, action) || part.Continues:
				return false
			case slices.Contains(part.Actions, action):
				return recorded(action)
			}
			return !slices.Contains(r.Unrecorded, action) && !slices.Contains(r.Unfinished, action) // opening values replace nothing
		})
	}
	r.Unfinished = without(r.Unfinished, func(action string) bool { return slices.Contains(actions, action) })
	if recorded == nil || r.Gap {
		r.Whole = union(r.Whole, actions)
	}
}

// Unrecorded returns the actions whose true steps the history may not have, although it shows no gap.
func (m Memory) Unrecorded() []string {
	return union(m.Record.GetUnrecorded(), m.Record.GetUnfinished())
}

// newest returns a list with the elements that it lacks at its end, cut to the last ones. It leaves the old list as it is.
func newest[T comparable](old, more []T, limit int) (all []T, cut, changed bool) {
	all = slices.Clip(old)
	for i, v := range more {
		if !slices.Contains(all, v) {
			all = append(slices.Grow(all, len(more)-i), v)
		}
	}
	return all[max(len(all)-limit, 0):], len(all) > limit, len(all) > len(old)
}

func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func without(list []string, drop func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(list), drop)
}
