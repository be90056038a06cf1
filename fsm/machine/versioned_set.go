package machine

import (
	"cmp"
	"iter"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has sets of transitions that also know what they had at older versions: a step is judged by the
// versions that were in force at its place in the log.

// VersionedTransition is a transition and the version of the set that first had it (in the learned set: the id of its
// outbox item). It is immutable, and histories point at its Transition so that equal steps share their strings.
type VersionedTransition struct {
	model.Transition
	version uint64
	// removed is the first version without the transition, 0 while the set has the transition.
	removed uint64
}

// Version returns the version of the set that first had the transition.
func (v *VersionedTransition) Version() uint64 { return v.version }

// Proto returns the message for commands and snapshots.
func (v *VersionedTransition) Proto() *statev1.VersionedTransition {
	t := &typesv1.Transition{From: v.From, Action: v.Action, To: v.To}
	return &statev1.VersionedTransition{Transition: t, Version: v.version, RemovedVersion: v.removed}
}

// VersionedSet is an ordered, copy-on-write set of transitions. It can also return the elements that it had at an older version,
// including those that were removed later. One version must not both add and remove the same transition.
type VersionedSet struct {
	tree sorted.Tree[*VersionedTransition]
	// gone has removed elements that older versions still need.
	gone sorted.Tree[*VersionedTransition]
	// byTransition finds the elements of tree, and targets counts the transitions into each state. A clone has
	// neither and searches the tree instead: clones are made to be written into snapshots.
	byTransition map[model.Transition]*VersionedTransition
	targets      map[string]int
}

// NewVersionedSet returns an empty set. The caller must guard it with a lock.
func NewVersionedSet() VersionedSet {
	return VersionedSet{
		tree: sorted.New(func(a, b *VersionedTransition) bool { return model.Compare(a.Transition, b.Transition) < 0 }),
		gone: sorted.New(func(a, b *VersionedTransition) bool {
			return cmp.Or(model.Compare(a.Transition, b.Transition), cmp.Compare(a.removed, b.removed)) < 0
		}),
		byTransition: map[model.Transition]*VersionedTransition{},
		targets:      map[string]int{},
	}
}

// Get returns the element with the transition.
func (s VersionedSet) Get(t model.Transition) (*VersionedTransition, bool) {
	if s.byTransition == nil {
		return s.tree.Get(&VersionedTransition{Transition: t})
	}
	v, ok := s.byTransition[t]
	return v, ok
}

// Has reports whether the set has the transition.
func (s VersionedSet) Has(t model.Transition) bool {
	_, ok := s.Get(t)
	return ok
}

// Find returns the transition with these names, nil if the set does not have it. A clone finds nothing.
func (s VersionedSet) Find(from, action, to []byte) *model.Transition {
	// The compiler does not allocate the strings of this expression.
	if v, ok := s.byTransition[model.Transition{From: string(from), Action: string(action), To: string(to)}]; ok {
		return &v.Transition
	}
	return nil
}

// Add adds t at the given version, and reports whether the set did not have it.
func (s VersionedSet) Add(t model.Transition, version uint64) bool {
	if _, ok := s.Get(t); ok {
		return false
	}
	v := &VersionedTransition{Transition: t, version: version}
	s.tree.Set(v)
	if s.targets != nil {
		s.byTransition[t] = v
		s.targets[t.To]++
	}
	return true
}

// Remove removes t for all versions.
func (s VersionedSet) Remove(t model.Transition) {
	if _, ok := s.tree.Delete(&VersionedTransition{Transition: t}); !ok || s.targets == nil {
		return
	}
	delete(s.byTransition, t)
	if s.targets[t.To]--; s.targets[t.To] == 0 {
		delete(s.targets, t.To)
	}
}

// RemoveFunc removes the elements for whose versions drop returns true.
func (s VersionedSet) RemoveFunc(drop func(version uint64) bool) {
	for _, v := range s.tree.Items() {
		if drop(v.version) {
			s.Remove(v.Transition)
		}
	}
}

// IsZero reports whether s is the zero value, which is no usable set.
func (s VersionedSet) IsZero() bool { return s.tree == nil }

// Len returns the number of elements, without the removed ones.
func (s VersionedSet) Len() int { return s.tree.Len() }

// Clone returns a copy for a snapshot, which later changes of s leave as it is.
func (s VersionedSet) Clone() VersionedSet {
	return VersionedSet{tree: s.tree.Copy(), gone: s.gone.Copy()}
}

// Leaves reports whether a transition begins in the state, also one that leads back to it.
func (s VersionedSet) Leaves(state string) bool {
	return s.LeavesBut(state, func(model.Transition) bool { return false })
}

// LeavesBut is Leaves without the transitions for which skip returns true.
func (s VersionedSet) LeavesBut(state string, skip func(model.Transition) bool) bool {
	for v, ok := s.first(state, ""); ok && v.From == state; v, ok = s.tree.After(v) {
		if !skip(v.Transition) {
			return true
		}
	}
	return false
}

// first returns the first element that is not before the transitions of a state with an action.
func (s VersionedSet) first(state, action string) (*VersionedTransition, bool) {
	return s.tree.From(&VersionedTransition{Transition: model.Transition{From: state, Action: action}})
}

// LeavesBy reports whether a transition with the action begins in the state.
func (s VersionedSet) LeavesBy(state, action string) bool {
	v, ok := s.first(state, action)
	return ok && v.From == state && v.Action == action
}

// Targets lists the states to which an action leads from a state, in order.
func (s VersionedSet) Targets(state, action string) (to []string) {
	for v, ok := s.first(state, action); ok && v.From == state && v.Action == action; v, ok = s.tree.After(v) {
		to = append(to, v.To)
	}
	return to
}

// Actions lists the actions that lead from one state to another, in order.
func (s VersionedSet) Actions(from, to string) (actions []string) {
	s.tree.Ascend(&VersionedTransition{Transition: model.Transition{From: from}}, func(v *VersionedTransition) bool {
		if v.From == from && v.To == to {
			actions = append(actions, v.Action)
		}
		return v.From == from
	})
	return actions
}

// Reaches reports whether a transition leads to the state.
func (s VersionedSet) Reaches(state string) bool {
	if s.targets != nil {
		return s.targets[state] > 0
	}
	found := false
	s.tree.Scan(func(v *VersionedTransition) bool {
		found = v.To == state
		return !found
	})
	return found
}

// Through lists the elements that the set had at a version, in order.
func (s VersionedSet) Through(version uint64) []model.Transition {
	var list []model.Transition
	s.tree.Scan(func(v *VersionedTransition) bool {
		if v.version <= version {
			list = append(list, v.Transition)
		}
		return true
	})
	now := len(list)
	s.gone.Scan(func(v *VersionedTransition) bool {
		if v.version <= version && version < v.removed {
			list = append(list, v.Transition)
		}
		return true
	})
	if len(list) > now {
		slices.SortFunc(list, model.Compare)
	}
	return list
}

// Between lists, as messages, the elements whose version is greater than the parameter above, and not greater than
// through.
func (s VersionedSet) Between(above, through uint64) []*statev1.VersionedTransition {
	var list []*statev1.VersionedTransition
	s.tree.Scan(func(v *VersionedTransition) bool {
		if v.version > above && v.version <= through {
			list = append(list, v.Proto())
		}
		return true
	})
	return list
}

// Retire removes t, and reports whether the set had it. The given version is the first one without t; older versions
// keep t.
func (s VersionedSet) Retire(t model.Transition, version uint64) bool {
	v, ok := s.Get(t)
	if !ok {
		return false
	}
	s.Remove(t)
	s.gone.Set(&VersionedTransition{Transition: t, version: v.version, removed: version})
	return true
}

// Forget drops the elements that were removed at the given version or earlier. Only versions before the given one
// need them.
func (s VersionedSet) Forget(version uint64) {
	for _, v := range s.gone.Items() {
		if v.removed <= version {
			s.gone.Delete(v)
		}
	}
}

// HasRetired reports whether the set keeps removed elements for older versions.
func (s VersionedSet) HasRetired() bool { return s.gone.Len() > 0 }

// RestoreRetired adds an element that the set had at the given version, and no longer has since the version removed.
func (s VersionedSet) RestoreRetired(t model.Transition, version, removed uint64) {
	s.gone.Set(&VersionedTransition{Transition: t, version: version, removed: removed})
}

// All iterates over the elements in order, then over the removed elements that the set keeps for older versions.
func (s VersionedSet) All() iter.Seq[*VersionedTransition] {
	return func(yield func(*VersionedTransition) bool) {
		more := true
		s.tree.Scan(func(v *VersionedTransition) bool {
			more = yield(v)
			return more
		})
		if more {
			s.gone.Scan(yield)
		}
	}
}
