package model

import (
	"github.com/spexio/spex/internal/lts/explain"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Reason codes of a Judgement and of Equivalent. "Place" is where the specification can be, up to
// equivalence, after a path that leads the model to the step's source.
//
// A step is not to blame if other steps are missing or wrong. So if the model is not equivalent
// even without the step, "the model" means here the completed model: the model as it will be once
// everything in the specification has been seen, without the steps that the specification forbids.
// In a branch that the model never took, the target of a step need not behave as it should yet.
const (
	// ReasonAllowed: the model does not have the step, and stays equivalent with it; or the
	// specification has the step, and it only looks wrong because other steps are missing.
	ReasonAllowed = "ALLOWED"
	// ReasonUnreachableSource: the step begins in a state that the model cannot reach. So it
	// changes nothing about the model, and this proves nothing about the step.
	ReasonUnreachableSource = "UNREACHABLE_SOURCE"
	// ReasonActionNotInSpec: no transition of the specification has the action.
	ReasonActionNotInSpec = "ACTION_NOT_IN_SPEC"
	// ReasonActionNotEnabled: the specification has the action, but at no place of the
	// step's source. If the model cannot reach the source, a part of the specification forbids the
	// action in its own state.
	ReasonActionNotEnabled = "ACTION_NOT_ENABLED"
	// ReasonWrongTarget: the action is allowed at a place of the source, but it leads the
	// specification only to states that the step's target cannot stand for. If the model is
	// equivalent without the step, this means that the target behaves like none of these states. If
	// it is not, this means that the model already has the target, and that the paths to the target
	// rule out all of these states: so no extension of the model with the step can be equivalent
	// either.
	ReasonWrongTarget = "WRONG_TARGET"
	// ReasonTauDropsOption: the internal step takes away a choice that the specification
	// keeps open: an action that is possible in the source, perhaps after internal steps,
	// is not possible in the target. The model is equivalent without the step.
	ReasonTauDropsOption = "TAU_DROPS_OPTION"
	// ReasonOptionLost: the model is equivalent without the step, and a step to a state like the
	// target is allowed at some place of the source; but the source behaves differently with the
	// step, and then the model is no longer equivalent. This is also the reason of a step that is
	// allowed alone, if the model with the pending deviations is equivalent without the step, but
	// not with it.
	ReasonOptionLost = "OPTION_LOST"
	// ReasonNoInitial: the model has no initialisation.
	ReasonNoInitial = "NO_INITIAL"
	// ReasonMultipleInitial: the model has more than one initialisation.
	ReasonMultipleInitial = "MULTIPLE_INITIAL"
	// ReasonBaselineNotEquivalent: the model is not equivalent, whether with the step or without
	// it. The step itself is not to blame: it is only new.
	ReasonBaselineNotEquivalent = "BASELINE_NOT_EQUIVALENT"
	// ReasonUnknownState: the step begins in a state that the specification lacks. Only a server
	// gives this reason, for a specification whose steps it looks up.
	ReasonUnknownState = "UNKNOWN_STATE"
	// ReasonRunViolation: nothing speaks against the step by itself, but the specification does not
	// allow it after the earlier steps of the instance. Only a server gives this reason.
	ReasonRunViolation = "RUN_VIOLATION"
	// ReasonNoTransition: the step names only its state, and no action leads there. Only a server gives
	// this reason and the next two.
	ReasonNoTransition = "NO_TRANSITION"
	// ReasonMissedStep: a request came from another state than the one that the instance was in.
	ReasonMissedStep = "MISSED_STEP"
	// ReasonUnknownTarget: the instance was adopted, or found after a gap, in a state that neither the
	// specification nor the model has.
	ReasonUnknownTarget = "UNKNOWN_TARGET"
)

// Rule names the argument that decided about a step. All rules give the verdict that follows from
// the definition of equivalence; they differ only in cost.
type Rule string

const (
	// RuleKnown: the model has the step.
	RuleKnown Rule = "KNOWN"
	// RuleInit: the model has no initialisation or several, or would have several with the step.
	RuleInit Rule = "INIT"
	// RuleE0: the step begins in a state that the model cannot reach, so nothing changes.
	RuleE0 Rule = "E0"
	// RuleE1: an internal step inside one class changes neither verdict nor classes.
	RuleE1 Rule = "E1"
	// RuleE2: the states of the source's class can take an equivalent step already, so neither
	// verdict nor classes change.
	RuleE2 Rule = "E2"
	// RuleN: no state of the specification can be the image of the step's source or target
	// in any equivalence, so the model with the step is not equivalent.
	RuleN Rule = "N"
	// RuleD: the specification is deterministic and without internal steps up to equivalence. Then
	// an equivalent model stays equivalent only with steps that E1 or E2 allows.
	RuleD Rule = "D"
	// RuleL: a new comparison of the states that can reach the step's source gave the verdict.
	RuleL Rule = "L"
	// RuleF: a refinement of the whole system gave the verdict.
	RuleF Rule = "F"
	// RuleLookup: the names of the states decided. Only a server gives this rule.
	RuleLookup Rule = "LOOKUP"
)

// Decision is the verdict about a step and the rule that found it.
type Decision struct {
	// Verdict is OK for a step that the model has. Otherwise it states whether the model with the
	// step is branching bisimilar to the specification.
	Verdict typesv1.Verdict
	Rule    Rule
}

// Judgement is the result of judging a step.
type Judgement struct {
	// Verdict is OK for a step that the model has. Otherwise it states whether the model with the
	// step is branching bisimilar to the specification.
	Verdict typesv1.Verdict
	// Rule is the rule that decided the verdict.
	Rule Rule
	// Grade grades the model with the step or, for a step that the model has, the model as it is.
	// It is empty when the model does not have exactly one initialisation. If the step is not to
	// blame, the grade is the same as without the step.
	Grade explain.Grade
	// Reason is one of the Reason constants; it is empty if and only if the verdict is OK.
	Reason string
	// Explanation is a sentence for people; it is empty if and only if the verdict is OK.
	Explanation string
	// AllowedActions are what the specification allows in the state from which the step came, for the
	// reasons that are about this, else nil. The pointer keeps judgements comparable.
	AllowedActions *[]string
	// WithPending is the verdict about the model with the pending transitions and
	// the step; it is unspecified when there are no pending transitions, and OK for
	// a step that the model knows.
	WithPending typesv1.Verdict
	// BaselineEquivalent says whether the model is equivalent without the step.
	BaselineEquivalent bool
}

const (
	still = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	not   = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
)

// verdict is the verdict about a step that the model does not know.
func verdict(equivalent bool) typesv1.Verdict {
	if equivalent {
		return still
	}
	return not
}
