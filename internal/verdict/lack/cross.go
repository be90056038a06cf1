package lack

import (
	"slices"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// Graph has the transitions that a correct instance can take.
type Graph interface {
	OutOf(state string) []model.Transition
	Into(state string) []model.Transition
}

// Step is a stored step, before which steps may be missing.
type Step struct {
	// From has the states of the specification that the state before the step stands for.
	From []string
	// Leads returns where the step leads from a state, and nothing if that state forbids the step.
	Leads func(state string) []string
	// Moves is set if the step has changed the state.
	Moves bool
}

// Crossing is what missing steps mean to a stored step.
type Crossing struct {
	// From and To are set if only missing steps make the step correct. From is the nearest state that allows it, and To has all
	// states to which the step may have led.
	From string
	To   []string
	// states and actions are those of the Possibilities after the step, with the state of the instance.
	states, actions []string
}

// Explains reports whether only missing steps make the step correct.
func (c Crossing) Explains() bool { return len(c.To) > 0 }

// After returns the possibilities after a step that has led to a state, or nil if there are none. old is those before.
func (c Crossing) After(old *statev1.Possibilities, state string) *statev1.Possibilities {
	others := slices.DeleteFunc(union(c.states), func(s string) bool { return s == state })
	next := &statev1.Possibilities{
		States: others, Actions: union(old.GetActions(), c.actions),
		Excused: old.GetExcused(), Unplaced: old.GetUnplaced(), Deviations: old.GetDeviations(), Resynced: old.GetResynced(),
	}
	flagged := next.Excused || next.Unplaced || next.Resynced
	if len(next.States)+len(next.Actions)+len(next.Deviations) == 0 && !flagged {
		return nil
	}
	return next
}

// Cross follows an instance through the missing steps right before a stored step, and then through that step. The missing steps may
// have come in any order, and each any number of times.
func (all Steps) Cross(g Graph, old *statev1.Possibilities, st Step) (c Crossing) {
	reached := all.reach(g, slices.Concat(st.From, old.GetStates()))
	var allowing []string
	for _, state := range reached {
		to := st.Leads(state)
		if len(to) > 0 {
			allowing = append(allowing, state)
			c.states = append(c.states, to...)
		}
	}
	switch {
	case len(allowing) == 0 && st.Moves:
		allowing = reached
	case len(allowing) == 0:
		allowing, c.states = reached, reached
	case !slices.Contains(st.From, allowing[0]):
		c.From, c.To = allowing[0], c.states
	}
	if all.Unnamed() {
		c.actions = actionsTowards(g, allowing, reached)
	}
	return c
}

// reach returns some states, and those to which the missing steps may lead from there, the nearest first.
func (all Steps) reach(g Graph, states []string) []string {
	if len(all) == 0 {
		return states
	}
	seen := setOf(states)
	for i := 0; i < len(states); i++ {
		for _, t := range g.OutOf(states[i]) {
			mayBeMissing := t.Action == spec.Internal || all.Unnamed() || all.Name(t.Action)
			if mayBeMissing && !seen[t.To] {
				seen[t.To] = true
				states = append(states, t.To)
			}
		}
	}
	return states
}

// actionsTowards returns the actions on the ways to some goals that stay within some states.
func actionsTowards(g Graph, goals, within []string) (actions []string) {
	inside, seen := setOf(within), setOf(goals)
	for queue := slices.Clone(goals); len(queue) > 0; queue = queue[1:] {
		for _, t := range g.Into(queue[0]) {
			if !inside[t.From] {
				continue
			}
			actions = append(actions, t.Action)
			if !seen[t.From] {
				seen[t.From] = true
				queue = append(queue, t.From)
			}
		}
	}
	return actions
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
