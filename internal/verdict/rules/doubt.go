package rules

import (
	"slices"
	"strings"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	ambiguous = typesv1.UncheckedReason_UNCHECKED_REASON_AMBIGUOUS
	unseen    = typesv1.UncheckedReason_UNCHECKED_REASON_UNSEEN
	// ImpossibleTime is the reason of a finding that a step's event time cannot be true. Such a finding names no rule; see
	// Result.Impossible.
	ImpossibleTime = typesv1.UncheckedReason_UNCHECKED_REASON_IMPOSSIBLE_TIME
)

// applyAmbiguousAction handles a step that may have had any of the actions in Step.Maybe. It returns the effects on rules that all those
// actions share, for the caller to apply. A rule that tells the actions apart becomes unchecked, and totals that may count the step are
// recorded as incomplete.
func (c *stepCheck) applyAmbiguousAction() (certain []actionRole) {
	for _, r := range c.set.rules {
		some, all := actionRole{rule: r}, actionRole{r, true, true, true}
		for _, action := range c.Maybe {
			var u actionRole
			if i := slices.IndexFunc(c.set.byAction[action], func(u actionRole) bool { return u.rule == r }); i >= 0 {
				u = c.set.byAction[action][i]
			}
			some.triggers, some.closes, some.counts = some.triggers || u.triggers, some.closes || u.closes, some.counts || u.counts
			all.triggers, all.closes = all.triggers && u.triggers, all.closes && u.closes
		}
		if c.Gap == nil && r.exempts(c.Step, stepOperands) || r.exempts(c.Step, instanceOperands) {
			some.triggers, all.triggers = false, false
		}
		if all.counts = false; some == all && c.Gap == nil {
			if some.triggers || some.closes {
				certain = append(certain, some)
			}
			continue
		}
		if some.counts && !c.leavesAlone(r) {
			c.recordUnseen(r, c.isOwnAction, c.ambiguityReason())
		}
		if c.Unseen != nil && slices.ContainsFunc(r.Expect, c.Ahead) { // decideDeadlinesAfterGap has already decided about this rule's deadlines
			continue
		}
		if some.triggers || some.closes {
			c.takeDoubt(r)
		}
		dropped := false
		key, why := c.key(r)
		if all.closes && why == nil {
			c.close(r.index, key)
		} else if some.closes {
			dropped = c.abandonDeadlines(r, func(k string) bool { return why != nil || k == key })
		}
		needsKey := c.NamesMissingKey && c.Gap == nil && (some.counts || some.closes)
		if dropped || some.triggers && (c.Gap == nil || c.state.Unchecked&r.bit() == 0) { // applyGap may have reported it
			c.uncheck(r, &unknownReason{reason: ambiguous, text: shortened(strings.Join(c.Maybe, ", "))})
		} else if needsKey && why != nil {
			c.uncheck(r, why)
		}
	}
	return certain
}

// ambiguityReason returns why the step's action is unknown, as a reason of package missingstep: the step stands for unseen steps, or it
// names only a state.
func (c *stepCheck) ambiguityReason() string {
	if c.Gap != nil {
		return c.gapReason()
	}
	return marks.NoAction
}
