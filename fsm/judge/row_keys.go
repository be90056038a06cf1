package judge

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file keeps what an instance remembers about the rows of a database, whatever its rules are:
//
//   - The keys of the steps that count once for a row, however often the row is saved (typesv1.Once).
//   - The actions for which it has had a backfill: the steps before an adoption or a gap, which a source reports from existing rows.
//     A backfill (typesv1.Past) may come in several parts. Package rules has the totals that it gives.
//   - Its links, which are the identifiers of related instances.
//
// All this is part of the replicated state, so a change of any result raises the feature level.

// RowKeys has the row keys that one instance has counted, and says for which actions they are complete. It also has the instance's links. If
// the row of a refund is saved twice, the second step finds its key here, and is not counted again.
//
// The methods replace Record and never change it, so a copy is a snapshot. The zero value is an instance that uses none of this.
type RowKeys struct{ Record *statev1.RowsRecord }

// edit replaces Record by a copy, and returns the copy for the caller to change. The copy shares its lists with the old record.
func (m *RowKeys) edit() *statev1.RowsRecord {
	r := m.Record
	m.Record = &statev1.RowsRecord{
		Keys: r.GetKeys(), MoreKeys: r.GetMoreKeys(), Gap: r.GetGap(), Whole: r.GetWhole(), Unfinished: r.GetUnfinished(), Open: r.GetOpen(),
		OpenActions: r.GetOpenActions(), Unrecorded: r.GetUnrecorded(), Links: r.GetLinks(), MoreLinks: r.GetMoreLinks(),
	}
	return m.Record
}

// Size returns about how many bytes of memory the keys and links take.
func (m RowKeys) Size() int {
	if m.Record == nil {
		return 0
	}
	size := 32 + 8*len(m.Record.Keys)
	if links := m.Record.Links; len(links) > 0 {
		size += len(links) * (2 + len(links[0]))
	}
	return size
}

// Link adds the links (identifiers of related instances) that the instance does not have yet, and keeps the newest spec.MaxLinks.
func (m *RowKeys) Link(links []string) {
	if all, cut, changed := appendNewest(m.Record.GetLinks(), links, spec.MaxLinks); changed {
		r := m.edit()
		r.Links, r.MoreLinks = all, r.MoreLinks || cut
	}
}

// RowNovelty says whether a step that counts once for a row has been counted before.
type RowNovelty uint8

// The values of RowNovelty.
const (
	RowNew RowNovelty = iota
	RowRepeated
	// RowMaybeRepeated: the instance does not know the key, but may have had it unseen.
	RowMaybeRepeated
)

// Judge returns whether a step with the key in once has been counted before. A step whose once is nil is always new. before is the part of
// a backfill that comes with the step, or nil. adopted is set for an adopted instance, which may have had keys unseen.
func (m RowKeys) Judge(action string, once *typesv1.Once, before *statev1.PastPart, adopted bool) RowNovelty {
	r := m.Record
	switch {
	case once == nil || once.Ends || once.Inserted:
		return RowNew
	case slices.Contains(r.GetKeys(), once.Key):
		return RowRepeated
	case once.Fresh:
		return RowNew
	case r.GetMoreKeys(), (adopted || r.GetGap()) && !slices.Contains(r.GetWhole(), action), slices.Contains(r.GetUnfinished(), action),
		slices.Contains(before.GetActions(), action), slices.Contains(before.GetOpeningActions(), action):
		return RowMaybeRepeated
	}
	return RowNew
}

// RecordKey remembers the row key of a step, or forgets it if once.Ends is set. once may be nil.
func (m *RowKeys) RecordKey(once *typesv1.Once) {
	if once != nil && !once.Ends {
		m.addKeys([]uint64{once.Key})
	} else if i := slices.Index(m.Record.GetKeys(), once.GetKey()); i >= 0 {
		r := m.edit()
		r.Keys = slices.Concat(r.Keys[:i], r.Keys[i+1:])
	}
}

func (m *RowKeys) addKeys(keys []uint64) {
	if all, cut, changed := appendNewest(m.Record.GetKeys(), keys, spec.MaxOnceKeys); changed {
		r := m.edit()
		r.Keys, r.MoreKeys = all, r.MoreKeys || cut
	}
}

// RecordDropped records that a step with the action was dropped although it may have been new, so that the history may lack it.
func (m *RowKeys) RecordDropped(action string) {
	r := m.edit()
	r.Unrecorded = union(r.Unrecorded, []string{action})
}

// Gap records that the instance may have taken steps that nobody has seen. It ends a backfill that is under way, whose further parts would
// be too old.
func (m *RowKeys) Gap() {
	r := m.edit()
	r.Gap, r.Whole, r.Open, r.OpenActions = true, nil, false, nil
}

// Expects reports whether a part of a backfill can be applied: it is a first part, or continues a backfill that is under way.
func (m RowKeys) Expects(part *statev1.PastPart) bool { return !part.Continues || m.Record.GetOpen() }

// RecordBackfill records the row keys and the actions of a part of a backfill, which Expects must have accepted. recorded reports whether
// the history has exactly the steps that the part has for an action. It is nil for an adopted instance, whose history never has all its
// steps.
func (m *RowKeys) RecordBackfill(part *statev1.PastPart, recorded func(action string) bool) {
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

// Unrecorded returns the actions for which the history may differ from the steps that really happened, although it shows no gap.
func (m RowKeys) Unrecorded() []string {
	return union(m.Record.GetUnrecorded(), m.Record.GetUnfinished())
}

// appendNewest appends to old the elements of more that it lacks, and returns the last limit elements. cut reports whether elements were
// dropped, and changed whether any were added. It does not modify old.
func appendNewest[T comparable](old, more []T, limit int) (all []T, cut, changed bool) {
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
