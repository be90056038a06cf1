package lookup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

// Actions returns the actions that the specification allows in a state, sorted.
func (t *Table) Actions(state string) []string {
	var all []string
	for i, s := range t.split(state) {
		for _, near := range t.parts[i].closure([]string{s}, nil) {
			all = append(all, t.parts[i].actionsFrom[near]...)
		}
	}
	return slices.DeleteFunc(distinct(all), func(action string) bool { return len(t.parts) > 1 && !t.Enables(state, action) })
}

// Explain returns the text that tells people why a step is forbidden. reason is a reason of package model, from Find or from the judge of a
// source's record. For model.ReasonAllowed, the text says that the step is allowed, and was seen for the first time.
func (t *Table) Explain(step model.Transition, reason string) string {
	switch {
	case reason == model.ReasonAllowed:
		return t.explainNew(step)
	case reason == model.ReasonNoTransition:
		return t.explainNoTransition(step)
	case reason == model.ReasonMissedStep:
		return fmt.Sprintf("The instance was in state %q, but its next step came from state %q: a step is missing, or two steps began in the same state.", step.From, step.To)
	case reason == model.ReasonUnknownTarget:
		return fmt.Sprintf("The instance was found in state %q, which specification %q does not have.%s", step.To, t.whole.name, t.suggestState(step.To, t.whole.states()))
	case step.Action == spec.Initialisation:
		return fmt.Sprintf("Instances of specification %q begin in state %q, not in %q.%s", t.whole.name, t.initial, step.To, t.suggestState(step.To, []string{t.initial}))
	case reason == model.ReasonWrongTarget && t.specMap.Stays(step.From, step.Action):
		return fmt.Sprintf("%s keeps the state %q, and does not lead to %q.", subject(step), step.From, step.To)
	case reason == model.ReasonActionNotEnabled && t.OnlyStays(step.Action) && len(t.parts) == 1:
		in := slices.DeleteFunc(t.whole.states(), func(state string) bool { return !t.Enables(state, step.Action) })
		return fmt.Sprintf("%s is not allowed in state %q: specification %q allows it only in %s.", subject(step), step.From, t.whole.name, wording.List(in, "and"))
	case reason == model.ReasonWrongTarget:
		to := t.Targets(step.From, step.Action)
		return fmt.Sprintf("%s leads from %q to %s, not to %q.%s", subject(step), step.From, wording.List(to, "or"), step.To, t.suggestState(step.To, to))
	}
	var why []string
	hint := ""
	if reason == model.ReasonActionNotInSpec {
		why, hint = []string{fmt.Sprintf("the specification has no action %q", step.Action)}, suggest(step.Action, t.whole.actions)
	} else if parts := t.describeBlockingParts(step); parts != "" {
		why = []string{parts}
	}
	return fmt.Sprintf("%s is not allowed: %s.%s", describe(step), strings.Join(append(why, t.describeAllowed(step.From)), "; "), hint)
}

// explainNoTransition says that no action leads from the old state of a step to its new state, and where the specification leads instead.
func (t *Table) explainNoTransition(step model.Transition) string {
	what := fmt.Sprintf("Nothing leads from %q to %q", step.From, step.To)
	var next []string
	for _, action := range t.Actions(step.From) {
		if !t.specMap.Stays(step.From, action) {
			next = append(next, t.Targets(step.From, action)...)
		}
	}
	switch next = distinct(next); {
	case !t.HasState(step.To):
		return fmt.Sprintf("%s: specification %q has no state %q.%s", what, t.whole.name, step.To, cmp.Or(suggest(step.To, next), suggest(step.To, t.whole.states())))
	case len(next) == 0 && len(t.Staying(step.From)) > 0:
		return fmt.Sprintf("%s: that state is final in specification %q.", what, t.whole.name)
	case len(next) == 0:
		return fmt.Sprintf("%s: %s.", what, t.describeAllowed(step.From))
	}
	return fmt.Sprintf("%s: from there specification %q leads only to %s.", what, t.whole.name, wording.List(next, "or"))
}

func (g *transitionGraph) states() []string { return slices.Sorted(maps.Keys(g.actionsFrom)) }

// Misnaming returns the warning for an element of Match.Misnamed: the target of the model's transition step is named like one state of the
// specification, but the specification is then in one of the states standsFor.
func (t *Table) Misnaming(step model.Transition, standsFor []string) string {
	return fmt.Sprintf("The model has %s, but there specification %q is in state %s, and %q is another of its states. If the program uses the names of the specification, this is a bug: set `model: specification` to have it reported.",
		step, t.whole.name, wording.List(standsFor, "or"), step.To)
}

// subject names the action of a step, as the beginning of a sentence.
func subject(step model.Transition) string {
	if step.Action == spec.Internal {
		return "An internal step"
	}
	return fmt.Sprintf("Action %q", step.Action)
}

// describe names the action and the states of a step, as the beginning of a sentence.
func describe(step model.Transition) string {
	return fmt.Sprintf("%s from state %q to %q", subject(step), step.From, step.To)
}

// explainNew returns the text for a step that the specification allows, and that the model does not have.
func (t *Table) explainNew(step model.Transition) string {
	what := fmt.Sprintf("%q from state %q to %q", step.Action, step.From, step.To)
	switch {
	case step.Action == spec.Initialisation:
		what = fmt.Sprintf("an instance begins in state %q", step.To)
	case step.Action == spec.Internal:
		what = fmt.Sprintf("an internal step from state %q to %q", step.From, step.To)
	case t.OnlyInParts(step.From):
		var takers []string
		for _, g := range t.parts {
			if g.takes(step.Action) {
				takers = append(takers, g.name)
			}
		}
		return fmt.Sprintf("%s is allowed by the part %s. Only an earlier step was wrong: specification %q never reaches state %q.", describe(step), wording.List(takers, "and"), t.whole.name, step.From)
	}
	return fmt.Sprintf("First time seen: %s. Specification %q allows it.", what, t.whole.name)
}

// describeAllowed returns a clause that says which actions the specification allows in a state.
func (t *Table) describeAllowed(state string) string {
	switch actions := t.Actions(state); {
	case !t.HasState(state):
		return fmt.Sprintf("specification %q has no state %q", t.whole.name, state)
	case len(actions) == 0:
		return fmt.Sprintf("in that state specification %q allows no further step", t.whole.name)
	default:
		return fmt.Sprintf("in that state specification %q allows only %s", t.whole.name, wording.List(actions, "and"))
	}
}

// describeBlockingParts returns a clause that names the parts whose states do not allow the action of a step. It is empty if there are
// none, or the specification has no parts.
func (t *Table) describeBlockingParts(step model.Transition) string {
	var parts []string
	for i, s := range t.split(step.From) {
		if g := t.parts[i]; g != t.whole && g.takes(step.Action) && len(g.after(s, step.Action)) == 0 && len(parts) < wording.MaxListed {
			parts = append(parts, fmt.Sprintf("the part %q is in state %q", g.name, s))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, where %q is not possible", strings.Join(parts, " and "), step.Action)
}

// suggestState returns a "Did you mean" sentence if the specification lacks a state, and one of the states in right has a similar name.
// Otherwise it returns "".
func (t *Table) suggestState(state string, right []string) string {
	if t.HasState(state) {
		return ""
	}
	return suggest(state, right)
}

// maxCompared bounds the pairs of bytes that one suggestion compares, roughly.
const maxCompared = 1 << 17

// suggest returns a "Did you mean" sentence, with a leading blank, if one of the names is similar to the word. Otherwise it returns "".
func suggest(word string, names []string) string {
	near := wording.Suggest(word, names[:min(len(names), maxCompared/(1+len(word)*len(word)))])
	if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, word) }); i >= 0 {
		near = names[i]
	}
	if near == "" {
		return ""
	}
	return fmt.Sprintf(" Did you mean %q?", near)
}
