package model

import (
	"fmt"
	"slices"
)

// judgeApart corrects the judgement about a step for the accepted transitions of the model. If the model is not
// equivalent with the step, they may be the cause, unless it needs them to be equivalent without it.
// An acceptance is about one transition, so the reason comes from the model without them, unless the step begins
// behind them and the whole model knows more.
func (c *Checker) judgeApart(t Transition, accepted []Transition, j *Judgement) {
	if len(accepted) == 0 || j.Verdict != not || j.BaselineEquivalent && !c.without(accepted).equivalent() {
		return
	}
	apart := c.without(accepted).judge(t)
	knowsMore := j.Reason != ReasonMultipleInitial && (blames(j.Reason) || c.completedChecker().reaches(t.From))
	if apart.Reason == ReasonNoInitial || apart.Reason == ReasonUnreachableSource && knowsMore {
		return
	}
	j.Reason, j.Explanation, j.AllowedActions = apart.Reason, apart.Explanation, apart.AllowedActions
}

// without returns the checker of the model without those accepted transitions that the specification does not have.
func (c *Checker) without(accepted []Transition) *Checker {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.apart == nil || !same(c.accepted, accepted) {
		own, sorted := ownTransitions(c.base.spec), Union(accepted)
		rest := slices.DeleteFunc(Union(c.transitions()), func(t Transition) bool {
			_, found := slices.BinarySearchFunc(sorted, t, Compare)
			return found && !own[t]
		})
		c.apart, c.accepted = newChecker(c.base.spec, rest, c.limits), accepted
	}
	return c.apart
}

// forbidUnknown blames a step whose action the specification lacks, even if the model does not reach it.
func (c *Checker) forbidUnknown(t Transition, j *Judgement) {
	if !blames(j.Reason) && c.lacksAction(t) {
		j.Reason, j.Explanation = ReasonActionNotInSpec, fmt.Sprintf("%s is not allowed: the specification has no action %q.", describe(t), t.Action)
	}
}
