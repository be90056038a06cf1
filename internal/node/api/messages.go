package api

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Instance describes an instance of the shard for an answer, without its history.
func Instance(shard uint32, v *fsm.InstanceView) *spexv1.Instance {
	m := &spexv1.Instance{
		Namespace: v.Key.Namespace, Id: v.Key.ID, Incarnation: v.Incarnation, Spec: v.Spec.Name, SpecVersion: v.Spec.Version,
		State: v.State, Seq: v.Seq, Meta: v.Meta, CreatedAt: timestamppb.New(v.CreatedAt), UpdatedAt: timestamppb.New(v.UpdatedAt),
		OffModel: v.OffModel, Awaiting: v.Awaiting, Shard: shard, TimedOut: v.TimedOut, RunViolation: v.RunViolation,
		Conformance: v.ShownConformance(), Lost: uint32(len(v.Lost)), Adopted: v.Adopted, Positions: v.Positions(), PositionTimes: positionTimes(v.PositionTimes()),
	}
	m.Deadline, m.PruneAt = timeOf(v.Deadline), timeOf(v.PruneAt)
	m.BrokenRules, m.OverdueRules, m.UncheckedRules = v.Rules()
	m.Links, m.MoreLinks = v.Links()
	m.OrderUnknown, m.LacksStep = v.OrderUnknown, v.LacksStep
	m.LostCommits = v.LostCommits()
	for _, step := range v.MissingSteps() {
		m.MissingSteps = append(m.MissingSteps, &spexv1.MissingStep{
			Action: step.Action, Reason: step.Reason, Skipped: step.Skipped, EventTime: timeOf(step.EventTime),
		})
	}
	m.PossibleDeviations, m.NotChecked = v.PossibleDeviations(), &spexv1.NotChecked{}
	for _, d := range v.NotChecked() {
		m.NotChecked.Reasons = append(m.NotChecked.Reasons, &spexv1.Doubt{Kind: d.Kind, Label: d.Label, Text: d.Text})
	}
	expected := v.Expected()
	for _, e := range expected[:min(len(expected), maxExpected)] {
		m.Expected = append(m.Expected, &spexv1.Expectation{Rule: e.Rule, Key: e.Key, Seq: e.Seq, Deadline: timestamppb.New(e.Deadline), Overdue: e.Overdue})
	}
	if len(v.Held) > 0 {
		m.Held, m.HeldSince, m.WaitsFor = uint32(len(v.Held)), timestamppb.New(v.Held[0].Time), waitsFor(v.Held)
	}
	return m
}

// Deviation converts a distinct deviation of one shard for an answer. The function Note adds the
// rejection and the joint judgement.
func Deviation(d judge.DeviationView) *spexv1.DeviationInfo {
	return &spexv1.DeviationInfo{
		Spec: d.Spec.Name, SpecVersion: d.Spec.Version,
		Transition: &typesv1.Transition{From: d.Transition.From, Action: d.Transition.Action, To: d.Transition.To},
		Verdict:    d.Verdict, Reason: d.Reason, Explanation: d.Explanation, Grade: d.Grade, Count: d.Count,
		FirstInstance: d.First.ID, FirstTime: timestamppb.New(d.FirstAt), LastInstance: d.Last.ID, LastTime: timestamppb.New(d.LastAt),
		FirstEventTime: timeOf(d.FirstEvent), LastEventTime: timeOf(d.LastEvent), Allowed: d.Allowed, RunViolation: d.RunViolation,
		Conformance: d.Conformance, Consequences: d.Consequences, LastStoredTime: timeOf(d.LastStored),
		Withdrawn: d.Withdrawn, WithdrawnConsequences: d.WithdrawnConsequences,
	}
}

// Note adds to a deviation what the catalog knows about it: its rejection, if there is one, and the
// judgement about it together with the deviations before it.
func Note(catalog *catalog.Catalog, key machine.SpecKey, d *spexv1.DeviationInfo) {
	t := ModelTransitions([]*typesv1.Transition{d.GetTransition()})[0]
	if d.Joint = catalog.Joint(key, t); d.Joint.GetJoint() && d.Conformance != conformance.Forbidden {
		d.Conformance, d.Explanation, d.Allowed = conformance.Of(conformance.Facts{Proven: true}), d.Joint.GetExplanation(), false
	}
	if r, ok := catalog.Review(key, t); ok && !r.Accepted {
		d.Rejection = &spexv1.Rejection{Owner: r.Owner, Reason: r.Reason, Principal: r.Principal, Time: timestamppb.New(r.At)}
	}
}

// ModelInfo describes a model for an answer. It does not state whether the model is equivalent.
// shards is the number of shards that work with the model.
func ModelInfo(m catalog.ModelStatus, shards uint32) *spexv1.ModelInfo {
	return &spexv1.ModelInfo{
		Spec: m.Key.Name, SpecVersion: m.Key.Version, Mode: m.Mode, Version: m.Version, ModeRevision: m.ModeRevision,
		Transitions: uint32(m.Transitions), Deviations: uint32(m.Deviations), AcknowledgedShards: uint32(len(m.Acknowledged)), Shards: shards,
	}
}

// maxListedCheck is the greatest number of transitions that a model and its specification may each
// have for a list of models to compare them, and to state whether they are equivalent. Comparing
// larger ones would delay the list.
const maxListedCheck = 2_000

// CheckedInList reports whether a list of models compares the model of v with its specification.
func CheckedInList(v catalog.SpecView) bool {
	return v.Model.Transitions <= maxListedCheck && len(v.Definition.GetTransitions()) <= maxListedCheck
}

// Model returns the answer to GetModel without its ModelInfo, and sets v.Model to the status of the
// model at the moment when its transitions were read. The answer has activities and coverage only
// if counts is not nil.
func Model(catalog *catalog.Catalog, v *catalog.SpecView, counts Counts) *spexv1.GetModelResponse {
	list, m, _ := catalog.ModelTransitions(v.Key)
	v.Model = m
	resp := &spexv1.GetModelResponse{Transitions: transitions(list), Warnings: Warnings(catalog, *v)}
	if counts != nil {
		counts.Describe(resp, v.Definition)
	}
	return resp
}

// Report converts a report of the shard for an answer. For a report of a shard, and not of the catalog,
// the caller then calls ExplainReport.
func Report(shard uint32, r *statev1.ReportRecord) *spexv1.Report {
	m := &spexv1.Report{
		Shard: shard, Id: r.GetId(), Kind: r.GetKind(), Time: timestamppb.New(time.Unix(0, r.GetTime())),
		Namespace: r.GetSpec().GetNamespace(), Spec: r.GetSpec().GetName(), SpecVersion: r.GetSpec().GetVersion(),
		Instance: r.GetStep().GetKey().GetId(), Incarnation: r.GetStep().GetIncarnation(), Seq: r.GetStep().GetSeq(),
		State: r.GetState(), Transition: proto.CloneOf(r.GetTransition()), Judgement: proto.CloneOf(judgement(r.GetJudgement())),
		ModelMode: r.GetMode(), ModeRevision: r.GetModeRevision(), Rejected: r.GetRejected(), Deadline: timestampOf(r.GetDeadline()), Joint: proto.CloneOf(r.GetJoint()),
		Origin: r.GetOrigin(), EventTime: timestampOf(r.GetEventTime()), AlsoDeviation: r.GetAlsoDeviation(), LossReason: r.GetLost().GetReason(),
		Data: rules.Data(r.GetData()).Map(), Revisable: r.GetRevisable(),
	}
	if key, about := ledger.KeyOf(r); about && key.Kind != ledger.Unchecked {
		m.DeviationId = triage.ID(key)
	}
	switch r.GetKind() {
	case typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION:
		m.Conformance, m.Explanation = conformance.Of(conformance.Facts{Proven: true}), r.GetJoint().GetExplanation()
	case typesv1.ReportKind_REPORT_KIND_LOST_STEP:
		m.Explanation = explainLost(r.GetTransition(), m.LossReason)
	case ledger.Possible:
		m.Possible = possible.InWords(m.Spec, r.GetPossible())
		m.Explanation = possible.Sentence(m.Possible)
	}
	return m
}

// ExplainReport adds to the result of Report what only the shard can say about a step that deviates or
// proves a run violation.
func ExplainReport(machine *fsm.Shard, r *statev1.ReportRecord, m *spexv1.Report) {
	if m.Possible != nil {
		m.Possible.Explanation = machine.Finding(r).GetExplanation()
	}
	if r.GetFinding() != nil {
		m.Finding = machine.Finding(r)
		if m.Explanation = m.Finding.Explanation; m.Kind == rules.Broken {
			m.Conformance = conformance.Forbidden
			m.Explanation += explainReportedMove(machine, r)
		}
	}
	if r.GetJudgement() == nil && r.GetRunViolation() == nil {
		return
	}
	o, j := machine.Outcome(r)
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN { // the judgement says what is withdrawn, and no longer holds
		m.Judgement = judgement(j)
		return
	}
	m.Judgement, m.RunViolation, m.Allowed = judgement(j), o.Proof, o.Conformance == conformance.New
	m.Conformance, m.Explanation = o.Conformance, new(originWords).explain(o, m.Judgement)+explainReportedMove(machine, r)
}

// timeOf converts a time to a timestamp, and the zero time to nil.
func timeOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// timestampOf converts nanoseconds since 1970 to a timestamp, and 0 to nil.
func timestampOf(nanos int64) *timestamppb.Timestamp {
	if nanos == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, nanos))
}

// UnixNanos returns t in nanoseconds since 1970, and 0 if t is nil.
func UnixNanos(t *timestamppb.Timestamp) int64 { return batch.UnixNanos(t) }
