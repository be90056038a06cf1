package protocol

import (
	"cmp"

	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file completes the messages of servers that were released before the field conformance. It is apart from
// package conformance so that the state machines do not depend on gRPC.

// FillConformance sets conformance and explanation wherever m lacks them, and makes the field allowed agree. m is a
// StepResponse, Step, Instance, DeviationInfo or Report of spex.v1, or a response of spex.v1 that contains some. Other
// values and nil pointers are ignored. It writes nothing to a message that has a conformance.
//
// The conformance of an instance that left its model stays empty, unless its run proves a violation: only its
// history tells.
func FillConformance(m any) {
	switch m := m.(type) {
	case *spexv1.StepResponse:
		response(m)
	case *spexv1.Step:
		step(m)
	case *spexv1.Instance:
		instance(m)
	case *spexv1.DeviationInfo:
		deviation(m)
	case *spexv1.Report:
		report(m)
	case *spexv1.TransitionResult:
		response(m.GetResponse())
	case *spexv1.TransitionBatchResponse:
		for _, r := range m.GetResults() {
			response(r.GetResponse())
		}
	case *spexv1.GetInstanceResponse:
		instance(m.GetInstance())
	case *spexv1.GetHistoryResponse:
		instance(m.GetInstance())
		each(m.GetSteps(), step)
	case *spexv1.ListInstancesResponse:
		each(m.GetInstances(), instance)
	case *spexv1.ListDeviationsResponse:
		each(m.GetDeviations(), deviation)
	case *spexv1.WatchResponse:
		each(m.GetReports(), report)
	}
}

func each[T any](list []T, fill func(T)) {
	for _, m := range list {
		fill(m)
	}
}

// judgement is a Judgement, or a DeviationInfo, which has the same fields.
type judgement interface {
	GetReason() string
	GetGrade() string
	GetExplanation() string
}

// outcome returns the fields conformance, explanation and allowed. run and joint may be nil.
func outcome(v typesv1.Verdict, allowed bool, j judgement, run *typesv1.RunViolation, joint *typesv1.JointJudgement) (string, string, bool) {
	// Older servers set allowed for any step from a state that the model does not reach.
	f := conformance.Facts{Verdict: v, Reason: j.GetReason(), Grade: j.GetGrade(), Specified: allowed && j.GetReason() != model.ReasonUnreachableSource}
	if f.Reason == model.ReasonBaselineNotEquivalent && !allowed && !onlyGaps(j) {
		// A server without the field allowed gives this reason without looking at the step: it says as little as that one.
		f.Reason = model.ReasonUnreachableSource
	}
	alone := conformance.Of(f)
	f.Proven = run != nil || joint.GetJoint()
	c, why := conformance.Of(f), j.GetExplanation()
	switch {
	case c == conformance.OK:
		why = ""
	case c == conformance.Pending:
		why = "The step is stored and not judged yet."
	case f.Proven && (c != alone || why == ""):
		why = cmp.Or(run.GetExplanation(), joint.GetExplanation())
	}
	return c, why, c == conformance.New
}

// onlyGaps reports whether a judgement shows that the model reaches the step, and does nothing forbidden with it.
func onlyGaps(j judgement) bool {
	whole, ok := j.(*typesv1.Judgement)
	return ok && whole.GetGrade() == string(explain.CoverageGap) && whole.GetRule() != string(model.RuleE0)
}

func response(m *spexv1.StepResponse) {
	if m == nil || m.Conformance != "" || m.Explanation != "" {
		return
	}
	run := m.RunViolation
	if run.GetSeq() != m.Seq && run.GetFoundSeq() != m.Seq {
		run = nil // the responses to later steps repeat the violation
	}
	m.Conformance, m.Explanation, m.Allowed = outcome(m.Verdict, m.Allowed, m.Judgement, run, nil)
	each(m.LastSteps, step)
}

func step(m *spexv1.Step) {
	if m != nil && m.Conformance == "" {
		m.Conformance, m.Explanation, m.Allowed = outcome(m.Verdict, m.Allowed, m.Judgement, m.RunViolation, nil)
	}
}

func instance(m *spexv1.Instance) {
	if m == nil || m.Conformance != "" {
		return
	}
	var f conformance.Facts
	switch {
	case m.RunViolation != nil:
		f.Proven = true
	case m.OffModel:
	case m.Awaiting > 0:
		f.Verdict = typesv1.Verdict_VERDICT_PENDING
	default:
		f.Verdict = typesv1.Verdict_VERDICT_OK
	}
	m.Conformance = conformance.Of(f)
}

func deviation(m *spexv1.DeviationInfo) {
	if m == nil || m.Conformance != "" {
		return
	}
	m.Conformance, m.Explanation, m.Allowed = outcome(m.Verdict, m.Allowed, m, m.RunViolation, m.Joint)
	m.LastStoredTime = cmp.Or(m.LastStoredTime, m.LastTime) // older servers choose the last step by arrival
}

func report(m *spexv1.Report) {
	switch {
	case m == nil || m.Conformance != "" || m.Explanation != "":
	case m.Kind == typesv1.ReportKind_REPORT_KIND_LOST_STEP:
		m.Explanation = "The held step could not be applied."
	case m.Judgement != nil || m.RunViolation != nil || m.Joint != nil:
		m.Conformance, m.Explanation, m.Allowed = outcome(m.Judgement.GetVerdict(), m.Allowed, m.Judgement, m.RunViolation, m.Joint)
	}
}
