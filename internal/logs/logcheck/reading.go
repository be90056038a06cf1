// Package logcheck reads an event log as the steps of a specification, and checks them without a server.
//
// A Reading decides what the columns of a log mean, and turns each case into a Plan: the beginning of an instance and its steps.
// 'spex replay' sends plans to a cluster. A Job applies them to a shard of its own, so both have one judge.
package logcheck

import (
	"fmt"
	"iter"
	"slices"

	"github.com/spexio/spex/internal/logs/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Mode is what the events of a log say about their steps.
type Mode string

// The modes.
const (
	// ActionsAndStates: one column has the action, and one the state after it.
	ActionsAndStates Mode = "actions_and_states"
	// ActionsAlone: the specification says where each action leads.
	ActionsAlone Mode = "actions"
	// StatesAlone: the specification says which action leads from one state to the next.
	StatesAlone Mode = "states"
	// Activities: each activity is an action and the state after it, as in a discovered specification.
	Activities Mode = "activities"
)

// Options are what the user has said about a log, besides its columns.
type Options struct {
	// Mode is ActionsAlone, StatesAlone, or empty to leave the choice to the specification.
	Mode Mode
	// ActivityNamed and OldStateNamed are set if the user has named these columns.
	ActivityNamed, OldStateNamed bool
	// Adopt adopts each case that may have begun before the log, as spex ingest does.
	Adopt bool
	// Complete is set if the user has said that no case began before the log.
	Complete bool
	// EndGiven is set if the user has said until when the log is complete.
	EndGiven bool
}

// UncertainError says that the specification does not show how to read a log, and names the options that decide it.
type UncertainError struct{ why string }

func (e *UncertainError) Error() string { return e.why }

func uncertain(format string, args ...any) error {
	return &UncertainError{fmt.Sprintf(format, args...)}
}

// sampleEvents is how many events decide the mode.
const sampleEvents = 5000

// Reading is how one log is read for one specification. Once Cases has yielded a case, the other methods may be called concurrently.
type Reading struct {
	*names
	log  *eventlog.Log
	opts Options
	mode Mode
	// old is set if the old states of events count. madeUp is set if the initial state is none of the system that wrote the log.
	old, madeUp bool
	// chosen is set if the specification has shown the column of states.
	chosen bool
	// roles has an element for each of Case.Rivals.
	roles []role
	// trailing has one too. It is set for a column that has the time of the event before, such as entered_at beside left_at.
	trailing []bool
}

// NewReading chooses the column of states, and declares the fields of a compiled specification. Call it before the log is read.
func NewReading(def *typesv1.Specification, log *eventlog.Log, opts Options) (*Reading, error) {
	r := &Reading{names: namesOf(def), log: log, opts: opts}
	column, err := r.stateColumn()
	if r.chosen = column != ""; r.chosen {
		err = log.ReadStates(column)
	}
	if err != nil {
		return nil, err
	}
	log.Declare(Fields(def))
	log.KeepRivals(r.unreadStates())
	return r, nil
}

// Cases yields the cases of the log. The first ones decide the mode, so an *UncertainError comes before any case. Options that
// leave out every event are an error.
func (r *Reading) Cases() iter.Seq2[eventlog.Case, error] {
	return func(yield func(eventlog.Case, error) bool) {
		var first []eventlog.Case
		var sample []eventlog.Event
		pass := func(c eventlog.Case, err error) bool {
			r.sortTies(&c)
			return yield(c, err)
		}
		flush := func() bool {
			if err := r.decide(sample); err != nil {
				yield(eventlog.Case{}, err)
				return false
			}
			r.castRivals(first)
			waiting := first
			first, sample = nil, nil
			return !slices.ContainsFunc(waiting, func(c eventlog.Case) bool { return !pass(c, nil) })
		}
		for c, err := range r.log.Cases() {
			if r.mode == "" && err == nil {
				first, sample = append(first, c), append(sample, c.Events[:min(len(c.Events), sampleEvents)]...)
				if max(len(first), len(sample)) >= sampleEvents && !flush() {
					return
				}
			} else if len(first) > 0 && !flush() {
				return
			} else if !pass(c, err) || err != nil {
				return
			}
		}
		if err := r.log.CheckSelection(); err != nil {
			yield(eventlog.Case{}, err)
		} else if len(first) > 0 {
			flush()
		}
	}
}

// Mode returns the mode. It is empty until Cases has yielded a case.
func (r *Reading) Mode() Mode { return r.mode }

// Decided reports whether the specification has decided more than the options and the names of the columns say.
func (r *Reading) Decided() bool {
	return r.mode != "" && (r.chosen || r.opts.Mode == "" && (r.mode == ActionsAlone || r.mode == StatesAlone))
}

// Learned reports whether the specification is for a learned model, so that the states of the log may have names of their own.
func (r *Reading) Learned() bool { return r.learned }

// Columns returns the columns that make up the steps. Those that the mode does not use are empty.
func (r *Reading) Columns() (action, state, oldState string) {
	c := r.log.Columns()
	if r.mode != StatesAlone {
		action = c.Activity
	}
	if state = c.State; state == "" {
		state = c.Activity
	}
	if r.mode == ActionsAlone {
		state = ""
	}
	if r.old {
		oldState = c.FromState
	}
	return action, state, oldState
}

// String says how the log is read, for people.
func (r *Reading) String() string {
	action, state, old := r.Columns()
	text := fmt.Sprintf("actions from %q, states from %q", action, state)
	switch r.mode {
	case ActionsAlone:
		text = fmt.Sprintf("actions alone, from %q", action)
	case StatesAlone:
		text = fmt.Sprintf("states alone, from %q", state)
	case Activities:
		text = fmt.Sprintf("actions from %q, each into the state of its name", action)
	}
	if old != "" {
		text += fmt.Sprintf(", old states from %q", old)
	}
	return text
}

// Note returns what the user must know about a column that is not used, or "".
func (r *Reading) Note() string {
	old, unread := r.log.Columns().FromState, r.log.StateColumns()
	switch {
	case r.mode == "":
	case old != "" && !r.old:
		return fmt.Sprintf("the old states in %q were not checked, since the steps are not read with the states of %q", old, r.def.GetName())
	case len(unread) > 0 && r.opts.Mode == "" && r.log.Columns().State == "" && r.mode != StatesAlone && !r.discovered:
		return fmt.Sprintf("the column %q was not read: if it has the state after each step, give --state %[1]q", unread[0])
	}
	return ""
}
