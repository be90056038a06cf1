package lookup

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/model"
)

// FirstRecord is what the first record that Spex gets of an instance says: the old state, the action and the new state. Each may be empty.
type FirstRecord struct {
	From, Action, To string
	// Existed is set if the source knows that the instance was there before the record.
	Existed bool
}

// Age says whether an instance has had steps before its first record.
type Age uint8

const (
	// MustBeNew: no step that matters can have come before the record.
	MustBeNew Age = iota
	// MayBeOlder: the record fits a new instance, and also one with earlier steps.
	MayBeOlder
	// IsOlder: a new instance would deviate by the record, or the source knows that it is not new.
	IsOlder
)

// Beginning says in which state an unknown instance starts, given its first record. Unless the instance must be new, it is adopted there.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. If the first record is pay, the order must be new, and begins in unpaid. If it is ship,
// the order is older, and is adopted in paid. Before is set in both cases.
type Beginning struct {
	Age Age
	// State is the state in which the instance begins. It is empty if the record does not tell.
	State string
	// Before is set if State is the state before the record, which is then judged as a step. Otherwise the record has led to State.
	Before bool
	// UnseenUpTo is a state such that all steps which Spex has not seen lie on the paths from the initial state to it.
	UnseenUpTo string
	// Maybe has the actions that the record may have had, sorted. It is set only if the record is not judged as a step.
	Maybe []string
	// Transitions has the transitions that a record without an old state may stand for, sorted. They begin in the possible states before
	// the record.
	Transitions []model.Transition
}

// Beginnings decides in which state an unknown instance of a specification begins, however its first record reaches Spex. All fields must
// be set. It may be used concurrently if its Version may.
type Beginnings struct {
	Table *Table
	// Judges is set if steps are looked up in the specification, and not compared with a learned model, as the function Judges reports.
	Judges bool
	Version
}

// Version is what the caller knows about a version of a specification besides its Table: its rules, and perhaps its learned model.
type Version interface {
	// Remembers reports whether some rule keeps state about the steps of any of the actions.
	Remembers(actions []string) bool
	// HasState reports whether the specification has a state. It may also accept the states of a learned model.
	HasState(state string) bool
	// Transitions returns the transitions with an action and a target, where "" matches all, as Table.Transitions does. It may cache them.
	Transitions(action, to string) []model.Transition
}

// Of returns where the instance of a record begins. It finds the state before the record where it can, so that the record is judged.
// The specification must have an initial state.
func (s Beginnings) Of(r FirstRecord) Beginning {
	if r.From != "" {
		return s.before(r.From, r.From)
	}
	if r.Existed && r.To == "" {
		return Beginning{Age: IsOlder}
	}
	ways := s.Transitions(r.Action, r.To)
	var b Beginning
	switch {
	case r.Existed && r.Action == "":
		b = s.after(r, ways)
	case len(ways) == 0:
		b = s.ofUnfitting(r)
	default:
		b = s.ofFitting(r, ways)
	}
	b.Transitions = ways
	if b.Age != MustBeNew {
		b.Age = s.ageOfAdopted(r, ways)
	}
	return b
}

// ofFitting returns the beginning for a record without an old state that fits the given transitions. They are sorted, and there is at least
// one.
func (s Beginnings) ofFitting(r FirstRecord, ways []model.Transition) Beginning {
	first, last := ways[0].From, ways[len(ways)-1].From
	// A state alone may only repeat where the instance is. It is taken for a step if that can only be the first one.
	isStep := r.Action != "" || first == s.Table.initial && !s.Table.Reentered()
	switch target := s.target(r); {
	case first == last && isStep:
		return s.before(first, first)
	case r.Action != "" && s.Judges && target != "": // each of the transitions gives the same verdict
		return s.before(last, target)
	}
	return s.after(r, ways)
}

// ofUnfitting returns the beginning for a record without an old state that fits no transition of the specification.
func (s Beginnings) ofUnfitting(r FirstRecord) Beginning {
	initial := s.Table.initial
	isCreation := r.To == initial && !s.Table.BeginsBy(r.Action) && !s.WrongFirst(r.Action, r.To)
	switch {
	case isCreation:
		return Beginning{Age: MustBeNew, State: initial}
	case !s.Judges || r.Action == "":
		return s.after(r, nil)
	case s.Table.OnlyStays(r.Action) && s.HasState(r.To): // the action is forbidden there
		return s.before(r.To, r.To)
	}
	// The step is forbidden, wherever it began.
	from := initial
	if elsewhere := s.Transitions(r.Action, ""); len(elsewhere) > 0 {
		from = elsewhere[0].From
	}
	return s.before(from, cmp.Or(r.To, from))
}

// before returns a beginning in the state before the record, so that the record is judged as a step. past becomes its UnseenUpTo.
func (s Beginnings) before(state, past string) Beginning {
	t := s.Table
	b := Beginning{Age: MustBeNew, State: state, Before: true, UnseenUpTo: past}
	switch {
	case state != t.initial:
		b.Age = IsOlder
	case past != t.initial, t.Reentered(), s.Remembers(t.Staying(t.initial)):
		b.Age = MayBeOlder
	}
	return b
}

// after returns an adoption in the state to which a record has led, so that the record is not judged. ways has the transitions that fit the
// record.
func (s Beginnings) after(r FirstRecord, ways []model.Transition) Beginning {
	target := s.target(r)
	b := Beginning{Age: IsOlder, State: target, UnseenUpTo: target}
	if r.Action != "" {
		b.Maybe = []string{r.Action}
		return b
	}
	for _, way := range ways {
		b.Maybe = append(b.Maybe, way.Action)
	}
	b.Maybe = distinct(b.Maybe)
	return b
}

// target returns the state after a record, or "" if that depends on the state before it.
func (s Beginnings) target(r FirstRecord) string {
	return cmp.Or(r.To, s.Table.OnlyTarget(r.Action))
}

// ageOfAdopted returns MayBeOlder if a record without an old state could be the first record of a new instance, and otherwise IsOlder. ways
// has the transitions that fit the record.
func (s Beginnings) ageOfAdopted(r FirstRecord, ways []model.Transition) Age {
	t := s.Table
	fitsFirst := slices.ContainsFunc(ways, func(way model.Transition) bool { return t.initialClosure[way.From] })
	namesInitial := r.Action == "" && r.To == t.initial
	if !r.Existed && (fitsFirst || namesInitial) {
		return MayBeOlder
	}
	return IsOlder
}

// WrongFirst reports whether a record that begins an instance has an action of the specification that cannot be the first step. An action
// that the specification lacks is not wrong: it is the program's word for the creation. So is an action that leads back to the initial
// state, if to is that state.
func (s Beginnings) WrongFirst(action, to string) bool {
	if action == "" || s.Table.BeginsBy(action) {
		return false
	}
	if to == s.Table.initial && len(s.Transitions(action, to)) > 0 {
		return false
	}
	return (to == "" || s.Judges) && len(s.Transitions(action, "")) > 0
}

// BeginsBy reports whether an action can be the first step of an instance.
func (t *Table) BeginsBy(action string) bool { return action != "" && t.Enables(t.initial, action) }
