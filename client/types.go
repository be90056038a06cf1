package client

import (
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// These aliases name the messages in responses and options, so that a program need not import
// the generated packages.
type (
	// StepResponse is the answer about a stored step: its place in the history, its conformance, and
	// the explanation.
	StepResponse = spexv1.StepResponse
	// Applied is the answer of ApplyYAML and ApplySpecification.
	Applied = spexv1.ApplySpecificationResponse
	// Instance is an instance as Get and List return it. Its field NotChecked has every reason for which it is not fully checked.
	Instance = spexv1.Instance
	// Step is a step of a history.
	Step = spexv1.Step
	// Judgement states why a step got its verdict.
	Judgement = typesv1.Judgement
	// RunViolation states that the specification forbids the steps of an instance, taken together.
	RunViolation = typesv1.RunViolation
	// Finding is what a rule, or the timeout of a state, found at a step.
	Finding = typesv1.Finding
	// PossibleDeviation is a fault that an instance has by the versions and times of its steps, and that the evidence does not prove.
	PossibleDeviation = typesv1.PossibleDeviation
	// Specification is the argument of ApplySpecification.
	Specification = typesv1.Specification
	// Transition is a step from one state to another, of a specification or a model.
	Transition = typesv1.Transition
	// ModelInfo describes the model of a specification.
	ModelInfo = spexv1.ModelInfo
	// TransitionRequest is a step that a Stream or TransitionBatch sends.
	TransitionRequest = spexv1.TransitionRequest
	// TransitionResult is the result of a TransitionRequest; ResultError returns its error.
	TransitionResult = spexv1.TransitionResult
)

// The values of the field Conformance, which says whether a step was fine. The field Explanation says why.
// Conformance is empty if it is not known, as for a retry whose verdict is no longer kept.
const (
	// ConformanceOK: the specification allows the step, or somebody has accepted it.
	ConformanceOK = conformance.OK
	// ConformanceUnchecked: no deviation is proved, but the step is a possible deviation, or was not fully checked. It is no error.
	ConformanceUnchecked = conformance.Unchecked
	// ConformanceNew: the specification allows the step, and the sealed model did not have it.
	ConformanceNew = conformance.New
	// ConformanceForbidden: the specification does not allow the step, or the step breaks a rule.
	ConformanceForbidden = conformance.Forbidden
	// ConformanceUnclear: a learned model is not enough to tell whether the step is allowed.
	ConformanceUnclear = conformance.Unclear
	// ConformancePending: the step is stored, and is held or not judged yet.
	ConformancePending = conformance.Pending
)

// Verdict compares the model with a step to the specification. To learn whether the step was fine, read
// the field Conformance.
type Verdict = typesv1.Verdict

// The verdicts.
const (
	// VerdictOK: the step is in the model, or was learned.
	VerdictOK = typesv1.Verdict_VERDICT_OK
	// VerdictStillEquivalent: the step is new to the model. StepResponse.Allowed says whether
	// the specification allows it.
	VerdictStillEquivalent = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	// VerdictNotEquivalent: the specification forbids the step, unless StepResponse.Allowed
	// is set.
	VerdictNotEquivalent = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	// VerdictPending: the step is stored, and its verdict was not ready in time.
	VerdictPending = typesv1.Verdict_VERDICT_PENDING
)

// ReportKind is what a Report of Watch is about.
type ReportKind = typesv1.ReportKind

// The kinds of reports, for WatchOptions.Kinds.
const (
	// ReportDeviation: a step deviates from its model.
	ReportDeviation = typesv1.ReportKind_REPORT_KIND_DEVIATION
	// ReportRunViolation: the specification forbids the steps of an instance, taken together.
	ReportRunViolation = typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION
	// ReportJointDeviation: the specification forbids a deviation together with earlier deviations.
	ReportJointDeviation = typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION
	// ReportTimeout: an instance stayed in its state for too long.
	ReportTimeout = typesv1.ReportKind_REPORT_KIND_TIMEOUT
	// ReportLostStep: a held step could not be applied. The explanation of the report says why.
	ReportLostStep = typesv1.ReportKind_REPORT_KIND_LOST_STEP
	// ReportRuleBroken: a step broke a rule.
	ReportRuleBroken = typesv1.ReportKind_REPORT_KIND_RULE_BROKEN
	// ReportRuleOverdue: a step that a rule expects did not come in time.
	ReportRuleOverdue = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	// ReportRuleUnchecked: a rule could not be checked, for example because data is missing.
	ReportRuleUnchecked = typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED
	// ReportWithdrawn: a late step was in time, so the timeout or overdue rule with the same instance, seq and rule was wrong.
	ReportWithdrawn = typesv1.ReportKind_REPORT_KIND_WITHDRAWN
	// ReportPossibleDeviation: an instance has got a possible deviation, which the field Possible describes. No report tells of its end.
	ReportPossibleDeviation = typesv1.ReportKind_REPORT_KIND_POSSIBLE_DEVIATION
	// ReportInitialised: an instance began.
	ReportInitialised = typesv1.ReportKind_REPORT_KIND_INITIALISED
	// ReportDeleted: an instance was deleted on request.
	ReportDeleted = typesv1.ReportKind_REPORT_KIND_DELETED
	// ReportPruned: the pruning rule of its specification removed an instance.
	ReportPruned = typesv1.ReportKind_REPORT_KIND_PRUNED
	// ReportModelMode: a model started to learn, or was sealed.
	ReportModelMode = typesv1.ReportKind_REPORT_KIND_MODEL_MODE
)
