package reference

import (
	"fmt"
	"slices"
	"time"
)

// The kinds of faults.
const (
	Forbidden = "forbidden"
	Broken    = "broken"
	Overdue   = "overdue"
	Timeout   = "timeout"
	// unchecked is no fault of the history, but one of its reports: a rule needs a value that a step lacks.
	unchecked = "unchecked"
)

// A Fault is one thing that is wrong with a history.
type Fault struct {
	// Step is the number of the step at fault. For a deadline or a timeout, that is the first step after its end.
	Step int
	// Name is the transition, the rule, or the state of a timeout.
	Kind, Name string
	// Key tells the deadlines of a rule with per apart. Wait is the time in which a deadline or a timeout has run.
	Key  int
	Wait Wait
}

// A Wait is the time from the step that opens a deadline until that deadline. The zero value is no deadline.
type Wait struct{ From, Until time.Duration }

func (w Wait) overlaps(o Wait) bool { return w.From < o.Until && o.From < w.Until }

// Title says what is wrong, but not where.
func (f Fault) Title() string { return f.Kind + " " + f.Name }

func (f Fault) String() string { return fmt.Sprintf("#%d %s", f.Step, f.Title()) }

// Faults is a set of faults.
type Faults []Fault

// Has reports whether a fault is in the set.
func (all Faults) Has(f Fault) bool { return slices.ContainsFunc(all, f.is) }

// is reports whether two faults, perhaps of two histories, are the same. So they are if a step is forbidden in another state, or if another
// step has opened a missed deadline while this one ran.
func (f Fault) is(o Fault) bool {
	switch {
	case f.Kind != o.Kind:
		return false
	case f.Kind == Forbidden:
		return f.Step == o.Step
	}
	return f.Name == o.Name && f.Key == o.Key && (f.Step == o.Step || f.Wait.overlaps(o.Wait))
}

// Without returns the set less some faults.
func (all Faults) Without(some ...Fault) Faults {
	return slices.DeleteFunc(slices.Clone(all), Faults(some).Has)
}

// decided returns the set less the rules that lack a value. It changes the set.
func (all Faults) decided() Faults {
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Kind == unchecked })
}

// from returns the set with one of its faults first.
func (all Faults) from(first Fault) Faults { return append(Faults{first}, all.Without(first)...) }

// An Instance is what a specification remembers of the steps so far. It is a comparable value.
type Instance interface {
	// Take returns the instance after a step, and the faults of that step.
	Take(Step) (Instance, Faults)
	State() string
}

// A check collects the faults of one step.
type check struct {
	Step
	faults Faults
}

// move returns the state after a step that leads from some states to another one. An empty target keeps the state. A forbidden step
// has happened too, so it also leads to its target. That is right only for a target that lies ahead of every state: see follow.
func (c *check) move(state, to string, from ...string) string {
	if to == "" {
		to = state
	}
	if !slices.Contains(from, state) {
		c.faults = append(c.faults, Fault{Step: c.Number, Kind: Forbidden, Name: state + "-" + c.Action + ">" + to})
	}
	return to
}

// begin is move for the first step of a life. Nothing leads back to the state before it, so a later one leads nowhere.
func (c *check) begin(state, to string) string {
	if state != "new" {
		to = state
	}
	return c.move(state, to, "new")
}

// A transition leads from a state to another one. An action has one target at most.
type transition struct{ from, action, to string }

// follow returns the state after a step of a machine. A forbidden step leads to no state that the instance could not reach. If its target
// could also lead back, the instance must be able to reach the action itself.
func (c *check) follow(machine []transition, state string) string {
	to, sources := state, []string{}
	for _, t := range machine {
		if t.action != c.Action {
			continue
		}
		sources = append(sources, t.from)
		isAhead := reaches(machine, state, t.to) && !reaches(machine, t.to, state)
		if t.from != t.to && (isAhead || reaches(machine, state, t.from)) {
			to = t.to
		}
	}
	return c.move(state, to, sources...)
}

// reaches reports whether any number of transitions lead from one state to another.
func reaches(machine []transition, from, to string) bool {
	found := []string{from}
	for range machine {
		for _, t := range machine {
			if slices.Contains(found, t.from) && !slices.Contains(found, t.to) {
				found = append(found, t.to)
			}
		}
	}
	return slices.Contains(found, to)
}

func (c *check) require(rule string, holds bool) {
	if !holds {
		c.faults = append(c.faults, Fault{Step: c.Number, Kind: Broken, Name: rule})
	}
}

// canCheck reports whether a rule has its values. Otherwise the rule is unchecked.
func (c *check) canCheck(rule string, lacksValue bool) bool {
	if lacksValue {
		c.leaveUnchecked(rule)
	}
	return !lacksValue
}

func (c *check) leaveUnchecked(rules ...string) {
	for _, rule := range rules {
		c.faults = append(c.faults, Fault{Step: c.Number, Kind: unchecked, Name: rule})
	}
}

// expire ends a deadline with a fault, if it has passed.
func (c *check) expire(w *Wait, kind, name string, key int) {
	if w.Until != 0 && w.Until < c.Time && !c.isEarly {
		c.faults = append(c.faults, Fault{Step: c.Number, Kind: kind, Name: name, Key: key, Wait: *w})
		*w = Wait{}
	}
}

// open opens a deadline. It postpones none.
func (c *check) open(w *Wait, within time.Duration) {
	if w.Until == 0 {
		*w = Wait{c.Time, c.Time + within}
	}
}
