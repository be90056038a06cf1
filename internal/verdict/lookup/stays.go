package lookup

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// No specification has stays below feature.Stays, so nothing here needs to ask for the level.

// Stays returns the stays of a specification and of its parts.
func Stays(s *typesv1.Specification) []*typesv1.Stay {
	all := slices.Clone(s.GetStays())
	for _, p := range s.GetParts() {
		all = append(all, p.GetStays()...)
	}
	return all
}

// HasStays reports whether the specification or one of its parts has a stay.
func (t *Table) HasStays() bool { return t.specMap != nil }

// MakesNoProgress reports whether a step keeps the state by the action of a stay, and is no ordinary loop in that state. The step need not
// be allowed, and its state may be one that only a learned model has.
func (t *Table) MakesNoProgress(step model.Transition) bool {
	return step.From == step.To && t.stayActions[step.Action] && (t.specMap.Stays(step.From, step.Action) || !t.Enables(step.From, step.Action))
}

// OnlyStays reports whether some stay allows an action, and the action never changes a state.
func (t *Table) OnlyStays(action string) bool { return t.stayActions[action] && !t.Moves(action) }

// Moves reports whether an action ever changes a state.
func (t *Table) Moves(action string) bool { return t.whole.moves[action] }

// Staying returns the actions that stays allow in a state, sorted.
func (t *Table) Staying(state string) []string {
	if !t.HasStays() {
		return nil
	}
	return slices.DeleteFunc(t.Actions(state), func(action string) bool { return !t.specMap.Stays(state, action) })
}

// Loops returns the actions that a record may stand for which only repeats a state, sorted. Those of stays need a record with data: a
// program or a child row usually reports them by name.
func (t *Table) Loops(state string, hasData bool) []string {
	return slices.DeleteFunc(t.Actions(state), func(action string) bool {
		loop := model.Transition{From: state, Action: action, To: state}
		return action == spec.Internal || !slices.Contains(t.Targets(state, action), state) || !hasData && t.MakesNoProgress(loop)
	})
}

// noneProgresses reports whether MakesNoProgress holds for a loop in the state with each of the actions.
func (t *Table) noneProgresses(state string, actions []string) bool {
	return !slices.ContainsFunc(actions, func(action string) bool {
		return !t.MakesNoProgress(model.Transition{From: state, Action: action, To: state})
	})
}
