package model

import (
	"fmt"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/spec"
)

// Allowed reports whether the specification allows a step that a sealed model does not have: then
// the step is new, but not wrong. literal is the result of Literal. grade and reason are those of
// the step's Judgement.
//
// The result is about the step alone. The run of the instance can still prove a violation; see
// Frontiers. With ReasonUnreachableSource it only means that nothing speaks against the step: a
// server calls such a step unclear, unless it is literal.
func Allowed(literal bool, grade, reason string) bool {
	switch reason {
	case ReasonAllowed, ReasonUnreachableSource, ReasonBaselineNotEquivalent:
		return true
	case ReasonActionNotInSpec, ReasonRunViolation:
		return false
	case ReasonActionNotEnabled:
		return literal // a part may forbid a step with which the model stays equivalent; see judgeByParts
	}
	// If the model is equivalent with the step, the step is allowed, even if the reason says that
	// the step is wrong together with pending deviations.
	return literal || grade == string(explain.Equivalent)
}

// blames reports whether a reason says that something is wrong with the step itself.
func blames(reason string) bool { return !Allowed(false, "", reason) }

// Literal reports whether the specification has a transition with the same names. For an
// initialisation, it reports whether the specification begins in the same state.
func Literal(s *spec.Specification, t Transition) bool {
	if isInit(t) {
		return t.To == s.InitialState
	}
	return slices.Contains(s.Transitions, t)
}

// stepRunLimits bound the search for a run that proves that one step is wrong.
var stepRunLimits = runLimits{pairs: 50_000, steps: 500_000, places: 500_000}

// completion caches the result of completedChecker, and the frontiers of the specification.
type completion struct {
	once      sync.Once
	checker   *Checker
	frontiers func() *Frontiers
	// seen is nil if checker is the checker of the model itself.
	seen func() *seenModel
}

// completedChecker returns the checker of the completed model: the model as it will be once
// everything in the specification has been seen. The completed model has the specification's own
// transitions, if it begins where the specification does, and lacks the steps that the
// specification forbids. The checker's judgement about a step does not depend on what else was seen
// so far; entersNewBranch says where it is too strict. completedChecker returns c itself if the completion would make no difference.
func (c *Checker) completedChecker() *Checker {
	c.completion.once.Do(func() {
		s, list := c.base.spec, c.transitions()
		c.completion.checker = c
		c.completion.frontiers = sync.OnceValue(func() *Frontiers { return NewFrontiers(s) })
		own := Union(s.Transitions, []Transition{Init(s.InitialState)})
		if c.equivalent() && len(Union(list, own)) == len(list) {
			return
		}
		seen := Takeover(s, s, list)
		rest := seen
		if s.InitialState != "" && (slices.Contains(rest, Init(s.InitialState)) || !slices.ContainsFunc(rest, isInit)) {
			rest = Union(rest, own)
		}
		if !slices.Equal(rest, list) {
			c.completion.checker = newChecker(s, rest, c.limits)
			c.completion.seen = sync.OnceValue(func() *seenModel { return newSeenModel(s, seen, c.limits) })
		}
	})
	return c.completion.checker
}

// findFault finds what is wrong with a step that the model does not have. The reason is empty if
// the step itself is not to blame, but something else that is missing or wrong.
func (c *Checker) findFault(t Transition) (reason, explanation string) {
	full := c.completedChecker()
	if isInit(t) {
		r := newRunSearch(c.completion.frontiers(), Union(c.transitions(), []Transition{t}), stepRunLimits)
		if _, found := r.chooseStart(c.base.spec); len(found) > 0 {
			return ReasonWrongTarget, found[0].Explanation
		}
		return "", ""
	}
	d := full.Decide(t)
	if d.Verdict != not {
		return "", ""
	}
	if reason, explanation = full.reason(t, d); reason != ReasonBaselineNotEquivalent && !c.entersNewBranch(t) {
		return reason, explanation
	}
	if d.Rule == RuleE0 || d.Rule == RuleE1 || d.Rule == RuleE2 {
		return "", ""
	}
	return full.findForbiddenRun(c.completion.frontiers(), t)
}

// findForbiddenRun looks for a run that the specification does not allow, and for which only the
// step can be to blame.
func (c *Checker) findForbiddenRun(fs *Frontiers, t Transition) (reason, explanation string) {
	known := c.transitions()
	r := newRunSearch(fs, append(known, t), stepRunLimits)
	r.own = make(map[Transition]bool, len(known))
	for _, k := range known {
		r.own[k] = true
	}
	r.searchRuns(c.base.initials[0])
	at, _ := slices.BinarySearchFunc(r.list, t, Compare)
	p, wrong := r.proofs[at]
	switch {
	case !wrong:
		return "", ""
	case p.step == at:
		return ReasonActionNotEnabled, describe(t) + " is not allowed. " + r.explain(p)
	}
	return ReasonWrongTarget, describe(t) + " leads to the wrong state. " + r.explain(p)
}

// completeJudgement completes the judgement about a step that the model does not have. It finds out
// whether the specification allows the step, even if the model is equivalent neither with the step
// nor without it. If the step is allowed, the explanation says so.
func (c *Checker) completeJudgement(t Transition, j *Judgement) {
	if j.Reason == ReasonNoInitial || j.Reason == ReasonMultipleInitial {
		if Literal(c.base.spec, t) {
			j.Explanation = c.firstTime(t) + " " + j.Explanation
		}
		return
	}
	if !Literal(c.base.spec, t) && (j.Verdict == not || j.Reason == ReasonUnreachableSource) {
		if blames(j.Reason) && c.completedChecker() == c {
			return
		}
		reason, explanation := c.findFault(t)
		switch {
		case reason == "":
		case j.Verdict == still:
			j.Explanation = fmt.Sprintf("The model stays equivalent only because nothing in it leads to state %q. ", t.From) + explanation
			return
		case j.Reason == ReasonBaselineNotEquivalent:
			j.Reason, j.Explanation = reason, explanation
			return
		default:
			return
		}
	}
	if blames(j.Reason) {
		j.Reason = ReasonAllowed
	}
	if !isInit(t) && !Literal(c.base.spec, t) && c.unreached(t) {
		// Nothing that is known leads to the step: only the parts of the specification can tell whether it is allowed.
		if c.judgeByParts(t, j) {
			return
		}
		j.Reason = ReasonUnreachableSource
	}
	j.Explanation = c.firstTime(t)
}

// firstTime returns the sentence about an allowed step.
func (c *Checker) firstTime(t Transition) string {
	name := c.base.spec.Name
	literal := Literal(c.base.spec, t)
	if isInit(t) {
		if literal {
			return fmt.Sprintf("First time seen: an instance begins in state %q. Specification %q allows it.", t.To, name)
		}
		return fmt.Sprintf("First time seen: an instance begins in state %q. So far nothing that follows is against specification %q.", t.To, name)
	}
	what := "an internal step"
	if t.Action != spec.Internal {
		what = fmt.Sprintf("%q", t.Action)
	}
	seen := fmt.Sprintf("First time seen: %s from state %q to %q.", what, t.From, t.To)
	if !literal && c.unreached(t) {
		unknown := fmt.Sprintf("%s Nothing that is known leads to state %q, so the step cannot be compared with specification %q", seen, t.From, name)
		if c.lacksAction(t) {
			unknown += fmt.Sprintf("; but the specification has no action %q", t.Action)
		}
		return unknown + "."
	}
	return fmt.Sprintf("%s Specification %q allows it.", seen, name)
}

// lacksAction reports whether the specification has the visible action of a step nowhere.
func (c *Checker) lacksAction(t Transition) bool {
	label, ok := c.base.label(t.Action)
	return !isInit(t) && t.Action != spec.Internal && (!ok || label >= c.base.specLabels)
}

// unreached reports whether neither the model nor the completed model can reach the source of a step.
func (c *Checker) unreached(t Transition) bool {
	return !c.reaches(t.From) && !c.completedChecker().reaches(t.From)
}

func (c *Checker) reaches(state string) bool {
	s, ok := c.lookup(state)
	return ok && c.reachable(s)
}
