// Package lookup finds steps in a specification by the names of their states. Internal steps of the specification, which nobody reports,
// may lie before and after the action of a step.
//
// A specification may consist of parts: state machines that run side by side, and take their shared actions together. Each part is asked in
// its own state, so that the others can continue after one of them has gone wrong. A stay allows actions that keep the state, such as a
// comment on an order. Unlike an ordinary loop, it neither keeps a state from being final nor restarts its time.
//
// State machines call the package while they apply a step. So a change of any result needs a feature level, except for the sentences and
// lists of explain.go, which are never stored.
package lookup

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// separator stands between the states of the parts in a state of the whole.
const separator = ", "

// Table is a specification prepared for look-ups. It is immutable. Callers must not change the slices that it returns.
//
// For unpaid --[pay]-> paid --[ship]-> shipped, Targets("unpaid", "pay") is [paid], and Find says that ship is not enabled in unpaid. With
// parts, the name of a state joins the state of each part, as in "paid, packed".
type Table struct {
	initial string
	whole   *transitionGraph
	// initialClosure has the initial state, and the states to which internal steps lead from there.
	initialClosure map[string]bool
	// parts has the graph of each part, or only whole if the specification has no parts.
	parts []*transitionGraph
	// stayActions has the actions that some stay allows, and specMap tells in which states. Both are nil if there is no stay.
	stayActions map[string]bool
	specMap     *spec.Map
}

// New returns the table of a specification, which must be valid.
func New(s *typesv1.Specification) *Table {
	t := &Table{initial: s.GetInitialState(), whole: newGraph(s.GetName(), s.GetInitialState(), s.GetTransitions())}
	t.initialClosure = map[string]bool{}
	for _, state := range t.whole.closure([]string{t.initial}, nil) {
		t.initialClosure[state] = true
	}
	for _, p := range s.GetParts() {
		t.parts = append(t.parts, newGraph(p.GetName(), p.GetInitialState(), p.GetTransitions()))
	}
	if t.parts == nil {
		t.parts = []*transitionGraph{t.whole}
	}
	if stays := Stays(s); len(stays) > 0 {
		t.stayActions, t.specMap = map[string]bool{}, spec.NewMap(s)
		for _, stay := range stays {
			for _, action := range stay.GetActions() {
				t.stayActions[action] = true
			}
		}
	}
	return t
}

// Judges reports whether the steps of a specification are looked up, instead of being compared with a learned model.
func Judges(s *typesv1.Specification) bool {
	return s.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
}

// split returns the state of each part, or nil for a state that the specification lacks.
func (t *Table) split(state string) []string {
	states := strings.SplitN(state, separator, len(t.parts))
	if !slices.EqualFunc(t.parts, states, (*transitionGraph).knows) {
		return nil
	}
	return states
}

// HasState reports whether the specification has a state. With parts, it has every combination of their states.
func (t *Table) HasState(state string) bool {
	return t.whole.knows(state) || len(t.parts) > 1 && t.split(state) != nil
}

// OnlyInParts reports whether a state is a combination that the parts never reach by allowed steps.
func (t *Table) OnlyInParts(state string) bool { return !t.whole.knows(state) && t.HasState(state) }

// HasAction reports whether the specification has an action. Every specification has the reserved ones.
func (t *Table) HasAction(action string) bool {
	return action == spec.Internal || action == spec.Initialisation ||
		slices.ContainsFunc(t.parts, func(g *transitionGraph) bool { return g.takes(action) })
}

// Final reports whether the specification ends in a state: it has the state, and no transition from it but the loops of stays.
func (t *Table) Final(state string) bool {
	if t.whole.knows(state) {
		return t.noneProgresses(state, t.whole.actionsFrom[state])
	}
	return slices.EqualFunc(t.parts, t.split(state), func(g *transitionGraph, s string) bool { return t.noneProgresses(state, g.actionsFrom[s]) })
}

// Enables reports whether the specification can take an action in a state, perhaps after internal steps.
func (t *Table) Enables(state, action string) bool {
	states, some := t.split(state), false
	for i, s := range states {
		can := len(t.parts[i].nearest(s, action)) > 0
		if !can && t.parts[i].takes(action) {
			return false
		}
		some = some || can
	}
	return some
}

// Find looks a step up. If the specification forbids it, reason is one of the reasons of package model. Otherwise path
// has the transitions that the step stands for: none for an internal step that changes nothing.
func (t *Table) Find(step model.Transition) (path []model.Transition, reason string) {
	switch {
	case step.Action == spec.Initialisation:
		if path, ok := t.path(model.Transition{From: t.initial, Action: spec.Internal, To: step.To}); ok {
			return append(path, model.Init(t.initial)), ""
		}
		return nil, model.ReasonMultipleInitial
	case !t.HasAction(step.Action):
		return nil, model.ReasonActionNotInSpec
	case !t.HasState(step.From):
		return nil, model.ReasonUnknownState
	case slices.Contains(t.whole.targets[stateAction{step.From, step.Action}], step.To):
		return []model.Transition{step}, ""
	case step.Action == spec.Internal && step.From == step.To:
		return nil, ""
	case !t.Enables(step.From, step.Action):
		return nil, model.ReasonActionNotEnabled
	}
	if path, ok := t.path(step); ok {
		return path, ""
	}
	return nil, model.ReasonWrongTarget
}

// path returns the transitions of the whole that a step stands for: the internal steps of each part before the action, the action, and the
// internal steps after it. ok is false if some part has no such path.
func (t *Table) path(step model.Transition) (path []model.Transition, ok bool) {
	at, to := t.split(step.From), t.split(step.To)
	if at == nil || to == nil {
		return nil, false
	}
	before, after := make([][]string, len(at)), make([][]string, len(at))
	for i, g := range t.parts {
		if before[i], after[i] = g.pathVia(at[i], step.Action, to[i]); after[i] == nil {
			return nil, false
		}
	}
	last := step.From
	add := func(action string) {
		next := strings.Join(at, separator)
		path, last = append(path, model.Transition{From: last, Action: action, To: next}), next
	}
	walk := func(ways [][]string) {
		for i, way := range ways {
			for _, at[i] = range way[1:] {
				add(spec.Internal)
			}
		}
	}
	walk(before)
	if step.Action != spec.Internal {
		for i := range at {
			at[i] = after[i][0]
		}
		add(step.Action)
	}
	walk(after)
	return path, true
}

// maxTargets bounds the combinations that Targets builds from the targets of parts.
const maxTargets = 64

// Targets returns the states to which an allowed action leads from a state, and nil for a forbidden one. It assumes
// internal steps only where the action needs them.
func (t *Table) Targets(state, action string) []string {
	if to := t.whole.targets[stateAction{state, action}]; len(to) > 0 || !t.Enables(state, action) {
		return to
	}
	var all []string
	if action != spec.Internal {
		all = []string{state}
	}
	for i, s := range t.split(state) {
		to := t.parts[i].nearest(s, action)
		if action == spec.Internal { // one part alone takes it
			all = append(all, t.moved([]string{state}, i, to)...)
		} else if len(to) > 0 {
			all = t.moved(all, i, to)
		}
	}
	return distinct(all)
}

// moved returns the states of the whole that result from the given states if one part moves to each of the targets. It returns at most
// maxTargets states.
func (t *Table) moved(states []string, part int, targets []string) (all []string) {
	for _, state := range states {
		at := t.split(state)
		for _, at[part] = range targets[:min(len(targets), maxTargets-len(all))] {
			all = append(all, strings.Join(at, separator))
		}
	}
	return all
}

// ForbiddenTarget returns the state after a forbidden step that names none. The target of the given step is where its action leads from
// other states. A part moves there only if that lies ahead, so that it may just have skipped steps. Otherwise it keeps its state.
//
// With unpaid --[pay]-> paid --[ship]-> shipped, an order that is shipped unpaid is shipped, and a shipped order that is paid stays shipped.
func (t *Table) ForbiddenTarget(step model.Transition) string {
	return t.moveParts(step, func(g *transitionGraph, state string) bool {
		return g.moves[step.Action] && g.before[step.Action]()[state]
	})
}

// Unmoved is ForbiddenTarget below feature.OnlyAhead: a part keeps its state only if the action never changes that part's state.
func (t *Table) Unmoved(step model.Transition) string {
	return t.moveParts(step, func(g *transitionGraph, _ string) bool { return g.moves[step.Action] })
}

// moveParts returns the state in which the chosen parts are at the target of a step, and the others at its source. For an unknown state or
// an internal step, it returns step.From.
func (t *Table) moveParts(step model.Transition, moves func(part *transitionGraph, state string) bool) string {
	from, to := t.split(step.From), t.split(step.To)
	if from == nil || to == nil || step.Action == spec.Internal {
		return step.From
	}
	for i, g := range t.parts {
		if !moves(g, from[i]) {
			to[i] = from[i]
		}
	}
	return strings.Join(to, separator)
}
