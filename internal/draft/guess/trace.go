package guess

import (
	"maps"
	"slices"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A Trace is what the mapping of Plan.Survey has made of the watch. Only its steps show in which state each row was written. The zero
// value is empty.
type Trace struct {
	events []event
	states map[string]string
}

// An event is a step with the state after it. Without an action, it is a change of state, or only shows the state.
type event struct {
	spec, id, action string
	move
	moves, deletes bool
}

// Add takes the next step.
func (t *Trace) Add(step *spexv1.TransitionRequest) {
	if t.states == nil {
		t.states = map[string]string{}
	}
	state, known := t.states[step.Id]
	e := event{spec: step.Spec, id: step.Id, action: step.Action, move: move{state, state}, deletes: step.Forget}
	switch {
	case step.ToState != "":
		e.to = step.ToState
		if !known {
			e.from = step.FromState
		}
		e.moves = e.from != e.to && (e.from != "" || step.Begins)
		t.states[step.Id] = e.to
	case !known:
		return
	case step.Forget:
		delete(t.states, step.Id)
	}
	t.events = append(t.events, e)
}

// usage is what a trace and a history show of the instances of a node.
type usage struct {
	states []string
	moves  map[move]int
	// entered counts how often each state was entered in the watch, and stays how often each action happened in each state.
	entered map[string]int
	stays   map[string]map[string]int
	// deletedIn has the states in which rows were deleted.
	deletedIn []string
}

func (t *Trace) usageOf(n *Node, heldOut func(id string) bool) usage {
	u := usage{moves: map[move]int{}, entered: map[string]int{}, stays: map[string]map[string]int{}}
	states := map[string]bool{}
	for _, e := range t.events {
		if e.spec != n.Name || heldOut(e.id) {
			continue
		}
		states[e.from], states[e.to] = true, true
		switch {
		case e.deletes:
			u.deletedIn = append(u.deletedIn, e.to)
		case e.moves:
			u.moves[e.move]++
			u.entered[e.to]++
		case e.action != "":
			u.count(e.action, e.to)
		}
	}
	if n.History != nil {
		for _, life := range n.History.Lives {
			for i := 1; i < len(life); i++ {
				if spec.CheckState("", life[i-1]) == nil && spec.CheckState("", life[i]) == nil {
					u.moves[move{life[i-1], life[i]}]++
					states[life[i-1]], states[life[i]] = true, true
				}
			}
		}
	}
	delete(states, "")
	u.states = slices.Sorted(maps.Keys(states))
	return u
}

func (u usage) count(action, state string) {
	if u.stays[action] == nil {
		u.stays[action] = map[string]int{}
	}
	u.stays[action][state]++
}

// times returns how often some actions happened in a state, and in all states.
func (u usage) times(state string, actions ...string) (here, anywhere int) {
	for _, action := range actions {
		here += u.stays[action][state]
		for _, n := range u.stays[action] {
			anywhere += n
		}
	}
	return here, anywhere
}

// next returns the states to which moves lead from one.
func (u usage) next(state string) []string {
	return where(u.states, func(to string) bool { return u.moves[move{state, to}] > 0 })
}

func (u usage) isFinal(state string) bool {
	isEntered := slices.ContainsFunc(u.states, func(from string) bool { return u.moves[move{from, state}] > 0 })
	return isEntered && len(u.next(state)) == 0
}
