package missingstep

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Graph has the transitions that a correct instance can take.
type Graph interface {
	OutOf(state string) []model.Transition
	Into(state string) []model.Transition
}

// Step describes a stored step to Cross, which follows an instance through the missing steps before it.
type Step struct {
	// From has the states of the specification that the state before the step stands for.
	From []string
	// Leads returns where the step leads from a state, and nothing if that state forbids the step.
	Leads func(state string) []string
	// Moves is set if the step has changed the state.
	Moves bool
	// Undoing has the entries for the earlier steps whose commits were lost. Action is the action by which this step may repeat one of
	// these undone steps.
	Undoing Steps
	Action  string
}

// Crossing is the result of Cross: whether missing steps make a stored step correct, and in which states the instance may be after it.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. If pay is missing and ship is stored in the state unpaid, From is paid and To is
// [shipped].
type Crossing struct {
	// From and To are set if only missing steps make the step correct. From is the nearest state that allows it, and To has all
	// states to which the step may have led.
	From string
	To   []string
	// paths leads to all states in which the instance may be after the step, its own state included. actions has what the missing steps
	// with an unknown action may have been. After turns both into the stored form.
	paths   pathSet
	actions []string
}

// Explains reports whether only missing steps make the step correct.
func (c Crossing) Explains() bool { return len(c.To) > 0 }

// After returns the stored form of what is uncertain about the instance after the step, or nil if nothing is. old is the same before the
// step. names has the specification's names for the state that the step has led to, which are left out of the other possible states.
func (c Crossing) After(old *statev1.Possibilities, names ...string) *statev1.Possibilities {
	others := slices.DeleteFunc(union(c.paths.states), func(s string) bool { return slices.Contains(names, s) })
	next := &statev1.Possibilities{
		States: others, Actions: union(old.GetActions(), c.actions), Ways: c.paths.stored(),
		Excused: old.GetExcused(), Unplaced: old.GetUnplaced(), Deviations: old.GetDeviations(), Resynced: old.GetResynced(),
	}
	flagged := next.Excused || next.Unplaced || next.Resynced
	if len(next.States)+len(next.Actions)+len(next.Ways)+len(next.Deviations) == 0 && !flagged {
		return nil
	}
	return next
}

// Cross follows an instance through the missing steps right before the stored step st, and then through st. The missing steps may have come
// in any order. old has the states to which earlier missing steps may have led, and may be nil.
func (all Steps) Cross(g Graph, old *statev1.Possibilities, st Step) (c Crossing) {
	if len(all)+len(st.Undoing)+len(old.GetStates()) == 0 && len(st.From) == 1 { // as for most steps long after a missing one
		c.paths.states = st.Leads(st.From[0])
		if len(c.paths.states) == 0 && !st.Moves {
			c.paths.states = st.From
		}
		return c
	}
	p := all.stepBudget()
	p.undone = st.Undoing.undoBudgets()
	reached := p.resume(slices.Concat(st.From, old.GetStates()), old.GetWays())
	p.undone.addRollbacks(&reached)
	p.extend(g, &reached)
	var allowing []string
	for _, state := range reached.states {
		targets := st.Leads(state)
		if len(targets) > 0 {
			allowing = append(allowing, state)
		}
		for _, to := range targets {
			for _, spent := range reached.to[state] {
				spent, _ = p.undone.retake(spent, st.Action)
				c.paths.add(to, spent)
			}
		}
	}
	repeats := p.undone.addRepeats(reached, st.Action, &c.paths)
	switch {
	case len(allowing) == 0 && repeats:
		allowing, c.From, c.To = reached.states, st.From[0], c.paths.states
	case len(allowing) == 0 && st.Moves:
		allowing = reached.states
	case len(allowing) == 0:
		allowing, c.paths = reached.states, reached
	case !slices.Contains(st.From, allowing[0]):
		c.From, c.To = allowing[0], c.paths.states
	}
	if all.Unnamed() {
		c.actions = p.actionsTowards(g, allowing, reached)
	}
	return c
}

// actionsTowards returns the actions of the missing steps by which the paths in reached may lead to one of the goal states. An action may
// occur more than once.
func (p stepBudget) actionsTowards(g Graph, goals []string, reached pathSet) (actions []string) {
	seen := setOf(goals)
	for queue := slices.Clone(goals); len(queue) > 0; queue = queue[1:] {
		for _, t := range g.Into(queue[0]) {
			if !p.canSpend(reached.to[t.From], t.Action) {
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
