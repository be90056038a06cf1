package model

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

// maxListed bounds the names in one list of an explanation.
const maxListed = wording.MaxListed

// list writes quoted names, at most maxListed of them.
func list(names []string, conjunction string) string { return wording.List(names, conjunction) }

// be returns the verb that follows a list of names.
func be(names []string) string {
	if len(names) == 1 {
		return " is"
	}
	return " are"
}

// describe returns the words for a step at the beginning of a sentence.
func describe(t Transition) string {
	what := "An internal step"
	if t.Action != spec.Internal {
		what = fmt.Sprintf("Action %q", t.Action)
	}
	return fmt.Sprintf("%s from state %q to %q", what, t.From, t.To)
}

// blocksFor returns the classes of the specification that a reachable state may correspond to.
func (c *Checker) blocksFor(state lts.State) []lts.Block {
	if c.equivalent() || !c.images().complete {
		// In an equivalent model the state's own class describes it best.
		if own := c.class(state); len(c.base.specNames(own)) > 0 {
			return []lts.Block{own}
		}
	}
	// In the order of the classes, so that sentences do not depend on the order of the search.
	return slices.Sorted(slices.Values(c.images().at(state).list))
}

// options returns the states of the specification that the state of the model may correspond to, and
// the sorted actions that the specification allows there. It returns false if there is no such state.
func (c *Checker) options(name string) (states, options []string, ok bool) {
	state, _ := c.lookup(name)
	blocks := c.blocksFor(state)
	for _, block := range blocks {
		states = append(states, c.base.specNames(block)...)
		for _, o := range c.base.classes().Signature(block) {
			if o.Label != lts.Tau {
				options = append(options, c.base.alphabet.Name(o.Label))
			} else {
				options = append(options, spec.Internal)
			}
		}
	}
	slices.Sort(options)
	return states, slices.Compact(options), len(blocks) > 0
}

// maxAllowed bounds the actions of Judgement.AllowedActions.
const maxAllowed = 20

// allowedActions returns what the specification allows in the state from which a step came. Some reasons are not
// about that: then it returns nothing.
func (c *Checker) allowedActions(t Transition, j *Judgement) []string {
	switch j.Reason {
	case ReasonNoInitial, ReasonMultipleInitial, ReasonBaselineNotEquivalent, ReasonUnreachableSource, ReasonAllowed:
		return nil
	}
	w := c.whole()
	if _, known := w.lookup(t.From); !known {
		return nil
	}
	_, options, _ := w.options(t.From)
	return options[:min(len(options), maxAllowed)]
}

// allowed returns the end of a sentence: what the specification allows when the model is in the
// state.
func (c *Checker) allowed(name string) string {
	states, options, ok := c.options(name)
	if !ok {
		return fmt.Sprintf("specification %q has no state that behaves like %q", c.base.spec.Name, name)
	}
	where := "in that state"
	// If the model uses the specification's names, repeating the name would add nothing.
	if len(states) > 0 && states[0] != "" && !(len(states) == 1 && states[0] == name) {
		where += " (" + list(states, "or") + " of the specification)"
	}
	if len(options) == 0 {
		return fmt.Sprintf("%s specification %q allows no further step", where, c.base.spec.Name)
	}
	return fmt.Sprintf("%s specification %q allows only %s", where, c.base.spec.Name, list(options, "and"))
}

func explainNoInitial() string {
	return "The model has no initialisation, so nothing can be said about where it begins; record one instance from its start."
}

func (c *Checker) explainInitials(states []string) string {
	return fmt.Sprintf("Instances begin in different states (%s), and a model must have exactly one initial state.", list(states, "and"))
}

func (c *Checker) explainNotInSpec(t Transition) string {
	return fmt.Sprintf("%s is not allowed: the specification has no action %q; %s.", describe(t), t.Action, c.allowed(t.From))
}

func (c *Checker) explainNotEnabled(t Transition) string {
	why := c.allowed(t.From)
	if parts := c.refusedBy(t); parts != "" {
		why = parts + "; " + why
	}
	return fmt.Sprintf("%s is not allowed: %s.", describe(t), why)
}

// explainJoint completes the judgement about a step that is harmless alone, but not together with
// the pending deviations. joint is the checker of the model with these deviations.
func (c *Checker) explainJoint(j *Judgement, t Transition, joint *Checker) {
	name := c.base.spec.Name
	switch {
	case !joint.equivalent():
		j.Explanation += fmt.Sprintf(" The deviations pending on specification %q are not equivalent, with this step or without it: ", name)
		if joint.over != nil && joint.over.culprit != nil {
			j.Explanation += joint.explainImpossible(*joint.over.culprit)
		} else {
			j.Explanation += joint.Explain()
		}
	case j.Reason == ReasonUnreachableSource:
		_, why := joint.reason(t, joint.Decide(t))
		j.Explanation += " With the pending deviations it is not equivalent: " + why
	case !Literal(c.base.spec, t) && !blames(j.Reason):
		j.Reason = ReasonOptionLost
		j.Explanation = fmt.Sprintf("%s is allowed by itself, but not together with the deviations pending on specification %q: with all of them the model can no longer make every choice of the specification.",
			describe(t), name)
	}
}

// explainImpossible explains why, by rule N, no equivalent model can have the step t. The model
// must be able to reach the state in which t begins.
func (c *Checker) explainImpossible(t Transition) string {
	l := c.locate(t)
	switch {
	case !l.hasLabel || l.label >= c.base.specLabels:
		return c.explainNotInSpec(t)
	case c.images().complete && len(c.reachedBlocks(c.images().at(l.from).list, l.label)) == 0:
		return c.explainNotEnabled(t)
	}
	return fmt.Sprintf("%s can be in no model that behaves as specification %q says.", describe(t), c.base.spec.Name)
}
