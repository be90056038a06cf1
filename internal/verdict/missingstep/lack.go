// Package missingstep keeps the marks of an instance that lacks steps, and works out what those steps could explain. State machines store
// its results, so a change of any result raises the feature level.
package missingstep

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxSteps bounds the marks of an instance. Beyond it, marks are merged, and no step ends those.
	MaxSteps = 32
	// maxActions bounds the actions of a mark. Beyond it, the mark stands for any action.
	maxActions = 16
)

// Steps has the marks of an instance, the oldest first. A value is replaced, never changed.
type Steps []*statev1.MissingStep

// With returns the marks with one more. They may be too many then: see Bounded.
func (all Steps) With(m *statev1.MissingStep) Steps {
	if len(m.Actions) > maxActions {
		m.Actions = nil
	}
	return append(slices.Clip(all), m)
}

// Counting returns the marks with a copy in place of one, which also stands for the step of another mark.
func (all Steps) Counting(i int, m *statev1.MissingStep) Steps {
	both := proto.CloneOf(all[i])
	widen(both, m)
	both.Steps = Steps{all[i], m}.Most()
	return all.Without(i).With(both)
}

// Most returns the most steps that the marks stand for, or 0 for any number.
func (all Steps) Most() (n uint32) {
	for _, m := range all {
		if m.Steps == 0 || n+m.Steps < n {
			return 0
		}
		n += m.Steps
	}
	return n
}

// Without returns the marks but one.
func (all Steps) Without(i int) Steps { return slices.Concat(all[:i], all[i+1:]) }

// Anonymous returns the marks with a copy in place of one, which Find no longer finds.
func (all Steps) Anonymous(i int) Steps {
	all = slices.Clone(all)
	all[i] = proto.CloneOf(all[i])
	all[i].Request, all[i].Event = 0, 0
	return all
}

// Find returns the index of the mark for the same step as another mark, or -1.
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

// OnlySameTime reports whether Find has matched two marks by no request id and no version.
func OnlySameTime(a, b *statev1.MissingStep) bool {
	sameRequest := a.Request != 0 && a.Request == b.Request
	return !sameRequest && (a.Version == nil || b.Version == nil)
}

// Has reports whether a step is missing for a reason.
func (all Steps) Has(reason string) bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return m.Reason == reason })
}

// Name reports whether a mark names an action.
func (all Steps) Name(action string) bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return slices.Contains(m.Actions, action) })
}

// Unnamed reports whether a mark stands for any action.
func (all Steps) Unnamed() bool {
	return slices.ContainsFunc(all, func(m *statev1.MissingStep) bool { return len(m.Actions) == 0 })
}

// Reason returns the reason of the newest mark. There must be one.
func (all Steps) Reason() string { return all[len(all)-1].Reason }

// Before returns the steps that may have happened before a stored step. The tolerance of the clocks counts only for a step that
// arrived after the mark, since the order of arrival speaks for the missing step then.
func (all Steps) Before(st timeline.Step) Steps {
	seq, at, tolerance := st.Seq, st.Time+st.Doubt, st.Tolerance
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

// After returns the steps that may have happened at a time or later.
func (all Steps) After(at int64) Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.Until >= at })
}

// By returns the steps that may have happened at a time or earlier.
func (all Steps) By(at int64) Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.From <= at })
}

// Where returns the marks for which a condition holds. It copies them only if they do not lie side by side.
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
