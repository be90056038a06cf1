// Package missingstep tracks the steps of an instance that have happened but are not stored, and works out which faults they could explain.
// If pay was refused, for example, a later ship is only a possible deviation.
//
// An instance has an entry (statev1.MissingStep) for each such step, with the actions and the span of time that the step may have had. An
// entry can also stand for several steps, or for undone steps: stored steps whose commits their database has lost.
//
// State machines store the results of this package, so a change of any result raises the feature level.
package missingstep

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxSteps bounds the entries for the missing steps of one instance. Beyond it, entries are merged. A merged entry stays even if its
	// steps arrive after all.
	MaxSteps = 32
	// maxActions bounds the actions that the entry of a missing step names. Beyond it, the entry stands for any action.
	maxActions = 16
)

// Steps has the entries for the missing steps of one instance, the oldest first. A value is replaced, never changed.
//
// An order whose pay was refused has one entry, with the action pay, the reason Refused, and hashes by which the step is recognised if it
// is sent again. An entry without actions stands for any action, and one whose field Steps is 0 for any number of steps.
type Steps []*statev1.MissingStep

// With returns the list with the entry m appended. It clears the actions of m if there are more than maxActions. The result may exceed
// MaxSteps, until Bounded shortens it.
func (all Steps) With(m *statev1.MissingStep) Steps {
	if len(m.Actions) > maxActions {
		m.Actions = nil
	}
	return append(slices.Clip(all), m)
}

// Absorbing returns the list with entry i replaced by a copy that also stands for the steps of m: it has the actions and the times of both,
// and the sum of their numbers of steps. The copy comes last.
func (all Steps) Absorbing(i int, m *statev1.MissingStep) Steps {
	both := proto.CloneOf(all[i])
	widen(both, m)
	both.Steps = Steps{all[i], m}.Most()
	return all.Without(i).With(both)
}

// Most returns the largest number of missing steps that the entries can stand for together, or 0 if there is no limit.
func (all Steps) Most() (n uint32) {
	for _, m := range all {
		if m.Steps == 0 || n+m.Steps < n {
			return 0
		}
		n += m.Steps
	}
	return n
}

// Without returns the list without entry i.
func (all Steps) Without(i int) Steps { return slices.Concat(all[:i], all[i+1:]) }

// Anonymous returns the list with entry i replaced by a copy without the hashes that identify its step. Find never matches the copy, so it
// stays even if the step arrives.
func (all Steps) Anonymous(i int) Steps {
	all = slices.Clone(all)
	all[i] = proto.CloneOf(all[i])
	all[i].Request, all[i].Event = 0, 0
	return all
}

// Find returns the index of the entry for the same missing step as like, or -1. It matches by the hash of the request id, or else by that
// of the event time, unless the processes, row versions or request ids show that the steps differ.
func (all Steps) Find(like *statev1.MissingStep) int {
	i := slices.IndexFunc(all, func(m *statev1.MissingStep) bool { return m.Request != 0 && m.Request == like.Request })
	if i >= 0 {
		return i
	}
	return slices.IndexFunc(all, func(m *statev1.MissingStep) bool {
		otherProcess := m.Process != 0 && like.Process != 0 && m.Process != like.Process
		otherVersion := m.Version != nil && like.Version != nil && *m.Version != *like.Version
		namedOnce := m.Reason == like.Reason && (m.Reason == Dropped || m.Reason == Skipped) // by a client, or by ingest
		distinct := otherProcess || otherVersion || namedOnce && m.Request != like.Request
		return m.Event != 0 && m.Event == like.Event && !distinct
	})
}

// OnlySameTime reports whether two entries that Find has matched agree only in their event time, and not in a request id or a row version.
// They may then be for different steps.
func OnlySameTime(a, b *statev1.MissingStep) bool {
	sameRequest := a.Request != 0 && a.Request == b.Request
	return !sameRequest && (a.Version == nil || b.Version == nil)
}

// Has reports whether a step is missing for the given reason, such as Refused.
func (all Steps) Has(reason string) bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return m.Reason == reason })
}

// HasAction reports whether the entry of some missing step names the action. An entry that stands for any action does not count.
func (all Steps) HasAction(action string) bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return slices.Contains(m.Actions, action) })
}

// Unnamed reports whether the action of some missing step is unknown, so that it may have been any action.
func (all Steps) Unnamed() bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return len(m.Actions) == 0 })
}

// Reason returns why the step of the newest entry is missing. The list must not be empty.
func (all Steps) Reason() string { return all[len(all)-1].Reason }

// Before returns the missing steps that may have happened before the stored step st. The clock tolerance counts only if st arrived after
// the missing step was recorded, since the order of arrival then suggests that the missing step came first.
func (all Steps) Before(st timeline.Step) Steps {
	seq, at, tolerance := st.Seq, st.Time+st.Uncertainty, st.Tolerance
	return all.Where(func(m *statev1.MissingStep) bool {
		if m.Version != nil && st.OnlyByVersion && *m.Version != st.Version[0] {
			return *m.Version < st.Version[0]
		}
		if seq > m.Seq && m.Undone != nil { // a step may be taken again with its first time
			return m.Undone.Since-tolerance <= at
		}
		if seq > m.Seq {
			return m.EventTime == 0 || m.From-tolerance <= at
		}
		return m.EventTime != 0 && m.From <= at
	})
}

// After returns the missing steps that may have happened at the given time or later. The time is in Unix nanoseconds.
func (all Steps) After(at int64) Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.Until >= at })
}

// By returns the missing steps that may have happened at the given time or earlier. The time is in Unix nanoseconds.
func (all Steps) By(at int64) Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.From <= at })
}

// WithoutRepeats leaves out the entries for records that have only repeated a state. Whether or not such a record was a step, it has kept
// that state, and its data is known.
func (all Steps) WithoutRepeats() Steps {
	if !all.Has(NoAction) {
		return all
	}
	return all.Where(func(m *statev1.MissingStep) bool { return m.Reason != NoAction })
}

// Where returns the entries for which a condition holds. If they are adjacent, the result shares the array of the list.
func (all Steps) Where(holds func(*statev1.MissingStep) bool) (some Steps) {
	first := 0
	for i, m := range all {
		switch {
		case !holds(m):
		case len(some) == 0:
			first, some = i, all[i:i+1:i+1]
		case first+len(some) == i:
			some = all[first : i+1 : i+1]
		default:
			some = append(slices.Grow(some, len(all)-i), m)
		}
	}
	return some
}

// union returns the distinct names of some lists, sorted.
func union(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
