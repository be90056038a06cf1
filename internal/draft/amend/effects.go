package amend

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// Warnf adds a formatted warning to d.Warnings, unless the same one is there already.
func (d *Draft) Warnf(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(d.Warnings, text) {
		d.Warnings = append(d.Warnings, text)
	}
}

// warnOfAction warns of what the action of the new transition t means for the other transitions and the rules of old. named is set if the
// steps had no action, so that actionFor has made one up.
func (d *Draft) warnOfAction(old *spec.Specification, t spec.Transition, named bool) {
	for _, r := range old.Rules {
		if named && dependsOnAction(r, t.Action) {
			d.Warnf("rule %q does not count the stored steps as %q, so it may still report the instances that took them", r.Name, t.Action)
		}
	}
	for _, other := range old.Transitions {
		if other.From == t.From && other.Action == t.Action {
			d.Warnf("%q now has several targets from %q, so Spex refuses such a step unless it names its state", t.Action, t.From)
		}
		entersTarget := other.To == t.To && other.From != t.To
		if !named || !entersTarget {
			continue
		}
		for _, r := range old.Rules {
			actions := slices.Concat(r.Actions, r.Expect)
			if slices.Contains(actions, other.Action) && !slices.Contains(actions, t.Action) {
				d.Warnf("rule %q is about %q, and not about the action %q, which also leads to %q", r.Name, other.Action, t.Action, t.To)
			}
		}
	}
}

// dependsOnAction reports whether a rule expects an action, or seems to read it by count, sum or last. It only searches the text of the
// expressions.
func dependsOnAction(r spec.Rule, action string) bool {
	name := regexp.QuoteMeta(action)
	totals := regexp.MustCompile(`\b(count|sum|last)(\.` + name + `\b|\[["']` + name + `["']\])`)
	expressions := []string{r.Require, r.When, r.Within}
	return slices.Contains(r.Expect, action) || slices.ContainsFunc(expressions, totals.MatchString)
}

// reviewTerminalStates warns of the effects on timeouts and pruning for each state that has become terminal since old, or is so no longer.
// The latter gets the timeout none where needed: once a closed ticket may be reopened, transition_timeout would accuse all tickets that
// stay closed.
func (d *Draft) reviewTerminalStates(old *spec.Specification) error {
	was, is := setOf(old.Terminal()), setOf(d.Spec.Terminal())
	prunes := old.PruneTimeout > 0 && old.Prunable.Kind == spec.PrunableTerminal
	for _, state := range d.Spec.States() {
		if was[state] == is[state] {
			continue
		}
		_, hasOwn := old.Timeouts[state]
		timed := old.TransitionTimeout > 0 && !old.TimeoutInTerminalStates && !hasOwn
		if is[state] {
			if timed {
				d.Warnf("nothing leaves the new state %q, so instances do not time out there", state)
			}
			if prunes {
				d.Warnf("nothing leaves the new state %q, so instances are pruned there", state)
			}
			continue
		}
		if prunes {
			d.Warnf("%q is no longer terminal, so instances are not pruned there: list the states in prunable_states", state)
		}
		if timed {
			if err := d.SetTimeout(state, 0, "Instances may still end in this state"); err != nil {
				return err
			}
		}
	}
	return nil
}
