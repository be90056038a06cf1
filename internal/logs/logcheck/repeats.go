package logcheck

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/logs/eventlog"
)

// Repeats counts the rows of a log of states alone that repeat the state of their case. They are no steps, and do not count as events.
type Repeats struct {
	Count int64
	// Doubtful counts those that may have been steps: the specification leads from their state to itself, or they have data that a
	// rule reads. example is the first of them in the log.
	Doubtful int64
	example  *eventlog.Event
}

// Add adds other repeats.
func (r *Repeats) Add(o Repeats) {
	r.Count, r.Doubtful = r.Count+o.Count, r.Doubtful+o.Doubtful
	if o.example != nil && (r.example == nil || o.example.Line < r.example.Line) {
		r.example = o.example
	}
}

// Repeats returns the repeats among the first n events of a plan. A first row that shows how its case begins is none.
func (r *Reading) Repeats(p *Plan, n int) (all Repeats) {
	if r.mode != StatesAlone {
		return all
	}
	next := 0 // the first step of this event or a later one
	for i := range n {
		for next < len(p.Steps) && p.Steps[next].Event < i {
			next++
		}
		e := &p.Events[i]
		isStep := next < len(p.Steps) && p.Steps[next].Event == i
		if isStep || i == 0 && p.beginsWithFirstRow() {
			continue
		}
		one := Repeats{Count: 1}
		if r.loops(e.State) || r.fieldOfRule(e) != "" {
			one.Doubtful, one.example = 1, e
		}
		all.Add(one)
	}
	return all
}

// MayHideLoops reports whether a row repeats a state from which a transition leads to itself, in a log of states alone.
func (r *Reading) MayHideLoops(events []eventlog.Event) bool {
	if r.mode != StatesAlone {
		return false
	}
	state := r.initial
	for _, e := range events {
		repeats := e.State == state || e.State == e.From
		if repeats && r.loops(e.State) {
			return true
		}
		state = e.State
	}
	return false
}

func (n *names) loops(state string) bool { return n.joined[[2]string{state, state}] }

// fieldOfRule returns a field of an event that a rule reads, or "".
func (n *names) fieldOfRule(e *eventlog.Event) string {
	for field := range e.Data.All() {
		if n.ofEvent[field] {
			return field
		}
	}
	return ""
}

// Doubt says why the first of the doubtful repeats may have been a step. There must be one.
func (r *Reading) Doubt(repeats Repeats) string {
	e := repeats.example
	var why []string
	if r.loops(e.State) {
		why = append(why, fmt.Sprintf("a transition leads from %q to itself", e.State))
	}
	if field := r.fieldOfRule(e); field != "" {
		why = append(why, fmt.Sprintf("no rule checks its value for %q", field))
	}
	return fmt.Sprintf("line %d, where %s", e.Line, strings.Join(why, ", and "))
}
