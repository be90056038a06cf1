package rollout

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// joinTransitions gives the rollout version both the transitions of old and of the newer versions. It joins them part by part, since old code may move one
// part while new code moves another.
func joinTransitions(both, old *spec.Specification, newer []*spec.Specification) error {
	next := newer[0] // the others were joined with old before
	if !slices.EqualFunc(old.Parts, next.Parts, func(a, b spec.Part) bool { return a.Name == b.Name }) {
		return errors.New("the parts or their order change, and with them the name of every state: give the new workflow another name")
	}
	if old.InitialState != next.InitialState {
		return fmt.Errorf("the initial state changes from %q to %q, and a version has only one: keep %[1]q, and let the new steps begin there",
			old.InitialState, next.InitialState)
	}
	if len(old.Parts) == 0 {
		whole, err := joinSystems(old, newer)
		both.InitialState, both.Transitions, both.Stays = whole.InitialState, whole.Transitions, whole.Stays
		return err
	}
	oldActions, nextActions := setOf(old.Actions()), next.Actions()
	for i, p := range old.Parts {
		a, b := partAsSpecification(p), partAsSpecification(next.Parts[i])
		inA, inB := setOf(a.Actions()), setOf(b.Actions())
		for _, action := range nextActions {
			if action != spec.Internal && oldActions[action] && inA[action] != inB[action] {
				return fmt.Errorf("the part %q takes the action %q in only one version: give the new action another name", p.Name, action)
			}
		}
		var parts []*spec.Specification
		for _, s := range newer {
			parts = append(parts, partAsSpecification(s.Parts[i]))
		}
		part, err := joinSystems(a, parts)
		if err != nil {
			return err
		}
		part.Name = p.Name
		both.Parts = append(both.Parts, part)
	}
	return nil
}

func partAsSpecification(p spec.Part) *spec.Specification {
	return &spec.Specification{InitialState: p.InitialState, Transitions: p.Transitions, Stays: p.Stays}
}

// joinSystems returns the union of the transitions of versions that have no parts and the same initial state. It adds a joined state
// wherever a step that names no target could lead to different states.
func joinSystems(old *spec.Specification, newer []*spec.Specification) (spec.Part, error) {
	both := spec.Part{InitialState: old.InitialState}
	states, systems := old.States(), []transitionSystem{newTransitionSystem(old)}
	for _, s := range newer {
		states, systems = union(states, s.States()), append(systems, newTransitionSystem(s))
	}
	for _, state := range states {
		if strings.Contains(state, lookup.Or) {
			return both, fmt.Errorf("the state %q has %q in its name, which a rollout writes between states: rename it first", state, lookup.Or)
		}
	}
	known, staying := setOf(states), map[string][]string{}
	for ; len(states) > 0; states = states[1:] {
		state := states[0]
		exits := outgoingActionsOf(systems, state)
		for _, action := range slices.Sorted(maps.Keys(exits)) {
			e := exits[action]
			targets := e.targets(action)
			if !e.moves && slices.Equal(targets, []string{state}) {
				staying[action] = append(staying[action], state)
				continue
			}
			for _, to := range targets {
				both.Transitions = append(both.Transitions, spec.Transition{From: state, Action: action, To: to})
				if !known[to] {
					known[to] = true
					states = append(states, to)
				}
			}
		}
		if len(both.Transitions) > spec.MaxTransitions {
			return both, fmt.Errorf("both versions together have more than %d transitions, which is the limit: change less at a time", spec.MaxTransitions)
		}
	}
	for _, action := range slices.Sorted(maps.Keys(staying)) {
		both.Stays = append(both.Stays, spec.Stay{Actions: []string{action}, States: staying[action]})
	}
	return both, nil
}

// transitionSystem indexes the transitions of one version of a part, or of a specification without parts.
type transitionSystem struct {
	table *lookup.Table
	// from has the transitions that begin in each state.
	from map[string][]spec.Transition
	// anywhere has the actions that are allowed in every state, and keep it.
	anywhere []string
}

func newTransitionSystem(s *spec.Specification) transitionSystem {
	sys := transitionSystem{table: lookup.New(s.Proto()), from: map[string][]spec.Transition{}}
	for _, t := range s.Transitions {
		sys.from[t.From] = append(sys.from[t.From], t)
	}
	for _, stay := range s.Stays {
		if len(stay.States) == 0 {
			sys.anywhere = append(sys.anywhere, stay.Actions...)
		}
	}
	return sys
}

// outgoingAction collects where one action leads from one state, in the old and the new version together.
type outgoingAction struct {
	// written has the targets of the transitions with the action. reached also has the targets that internal steps make reachable.
	written, reached []string
	// moves is set if one of these transitions is not a stay (an action that keeps the state and counts as no progress).
	moves bool
	// needsNoState is set if the action has only one target in some version, so that the code of that version need not name the target.
	needsNoState bool
}

// outgoingActionsOf returns, by action, where the actions lead from a state in any of the systems. For a joined state, it covers all
// members.
func outgoingActionsOf(systems []transitionSystem, state string) map[string]outgoingAction {
	exits := map[string]outgoingAction{}
	for member := range strings.SplitSeq(state, lookup.Or) {
		for _, sys := range systems {
			for _, t := range sys.from[member] {
				e := exits[t.Action]
				e.written = append(e.written, t.To)
				e.moves = e.moves || !sys.table.MakesNoProgress(t)
				exits[t.Action] = e
			}
			for _, action := range sys.table.Actions(member) {
				e, targets := exits[action], sys.table.Targets(member, action)
				e.reached = append(e.reached, targets...)
				e.needsNoState = e.needsNoState || len(targets) == 1
				exits[action] = e
			}
		}
	}
	for _, sys := range systems {
		for _, action := range sys.anywhere {
			if _, has := exits[action]; !has { // "any" includes the states of the other version
				exits[action] = outgoingAction{written: []string{state}}
			}
		}
	}
	return exits
}

// targets returns the states to which the action leads in the rollout version. If there are several, and a step need not name its target,
// they include the state that joins them all.
func (e outgoingAction) targets(action string) []string {
	reached := union(e.reached)
	if len(reached) < 2 || !e.needsNoState || action == spec.Internal {
		return union(e.written)
	}
	return append(reached, strings.Join(reached, lookup.Or))
}

// union returns the distinct names of some lists, sorted.
func union(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
