package judge

import (
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxFrontierPlaces bounds the frontier of an instance: the places of the specification where the instance may
	// be. If there are more, the machine assumes that the instance may be anywhere. It may then miss a violation,
	// but never reports a false one.
	MaxFrontierPlaces = 1024
	// LastActions is how many actions before a violation are kept to explain the violation.
	LastActions = 5
	// maxFollowed bounds the steps that are followed at once in an instance whose late steps take their place.
	maxFollowed = 2*MaxReplayed + 2
)

// RunState records where in its specification an instance may be, and how its run has violated the specification.
// Values in the tree are immutable.
type RunState struct {
	At model.Frontier
	// Anywhere is set when the machine began to follow the instance in the middle of its life, and so did not know where
	// in the specification the instance was. from is the place of the first step that the machine followed.
	Anywhere bool
	From     uint64
	// Violations has at most one violation of each kind. The weaker kind comes first.
	Violations []*RunViolation
}

// RunViolation records which step proves that the run violates the specification, and has the message about it once
// a reader has asked for it.
type RunViolation struct {
	Record  *statev1.RunViolationRecord
	message atomic.Pointer[typesv1.RunViolation]
}

// FoundBy returns the strongest violation that was found at a step or before it.
func (t *RunState) FoundBy(seq uint64) (found *RunViolation) {
	if t == nil {
		return nil
	}
	for _, v := range t.Violations {
		if v.Record.GetFoundSeq() <= seq {
			found = v
		}
	}
	return found
}

// ProvedBy returns the strongest violation that a step proves.
func (t *RunState) ProvedBy(seq uint64) (found *RunViolation) {
	if t == nil {
		return nil
	}
	for _, v := range t.Violations {
		if v.Record.GetSeq() == seq {
			found = v
		}
	}
	return found
}

// Write adds the trail to the record of its instance.
func (t *RunState) Write(rec *statev1.InstanceRecord) {
	if t == nil {
		return
	}
	rec.Frontier, _ = t.At.MarshalBinary() // never fails
	rec.FrontierAnywhere, rec.FrontierFrom = t.Anywhere, t.From
	for _, v := range t.Violations {
		rec.RunViolations = append(rec.RunViolations, v.Record)
	}
}

// followRun follows the last step of an instance, which must be in its history already. It begins to follow an
// instance once the instance leaves the model. It changes the instance, so the caller must own it. A specification
// that was installed without a frontier table gets one later; until then followRun does nothing.
func (j *Judge) followRun(version *SpecVersionState, key machine.Key, in *Instance, leaves bool) {
	j.reportViolations(version, key, in, j.advanceRun(version, in, leaves))
}

// advanceRun is followRun without the reports. It returns the violations that it found.
func (j *Judge) advanceRun(version *SpecVersionState, in *Instance, leaves bool) []*RunViolation {
	known := 0
	learning := j.Learns(version) && !j.LooksUp(version) && (!in.OffModel || j.Entry.Level >= feature.Lookup)
	if learning && version.Mode == typesv1.ModelMode_MODEL_MODE_SEALING {
		learning = in.Awaiting == 0 && in.History.At(in.Seq).Verdict == typesv1.Verdict_VERDICT_OK
	}
	switch {
	case version.Frontiers == nil, in.Run != nil && in.Run.At.Violation() == model.Forbidden: // no place is left
		return nil
	case j.onlyFaultsMatter(): // a run forbids nothing that a look-up allows
		return nil
	case in.Run != nil:
		in.Run, known = new(*in.Run), len(in.Run.Violations)
		j.followStep(version, in.Run, in, in.Latest(), learning)
	case leaves || in.OffModel && !j.LooksUp(version):
		in.Run = j.FollowHistory(version, in, learning)
	default:
		return nil
	}
	return in.Run.Violations[known:]
}

// FollowHistory follows the kept history of an instance. The machine knows where the instance began only if it was
// not adopted, if the history still has the initialisation, and if the initialisation leads to the initial state of the specification
// or is in the model.
func (j *Judge) FollowHistory(version *SpecVersionState, in *Instance, learning bool) *RunState {
	limit := in.History.Len()
	if j.ReordersSteps(version, in) { // each late step may have the history followed again
		limit = maxFollowed
	}
	steps := in.History.UpTo(in.Latest(), limit)
	whole := len(steps) > 0 && steps[0] == 1
	if whole {
		steps = steps[1:]
	}
	t := &RunState{At: version.internFrontier(version.Frontiers.Anywhere()), Anywhere: true, From: max(2, in.History.First)}
	if len(steps) > 0 {
		t.From = in.History.Rank(steps[0])
	}
	if whole && !in.Adopted && !version.isForeignStep(in, 1) {
		if first := in.History.At(1); first.Verdict == typesv1.Verdict_VERDICT_OK && !version.exempts(*first.T) || first.T.To == version.Definition.GetInitialState() {
			t.At, t.Anywhere = version.internFrontier(version.Frontiers.Start()), false
		}
	}
	for _, seq := range steps {
		j.followStep(version, t, in, seq, learning)
	}
	return t
}

// followStep follows one step of the history, which must be the next one. It changes the trail t, so the caller must
// own t.
func (j *Judge) followStep(version *SpecVersionState, t *RunState, in *Instance, seq uint64, learning bool) {
	st := in.History.At(seq)
	action := st.T.Action
	before := t.At
	t.At = version.internFrontier(version.Frontiers.Step(before, action))
	kind := ViolationKindOf(t.At.Violation())
	violates := kind != ViolationKindOf(before.Violation())
	ofOtherVersion := version.isForeignStep(in, seq) || violates && seq <= in.Migrated
	if ofOtherVersion || st.Kind.jumps(st.T) || st.Excused() {
		t.At, t.Anywhere = version.internFrontier(version.Frontiers.Anywhere()), true
		return
	}
	if j.Entry.Level >= feature.Lookup && before.Violation() != model.Forbidden && j.exemptsFromRun(version, in, seq, violates, learning) {
		version.resumeRun(t, before, st.T.To)
		return
	}
	if !violates {
		return
	}
	rec := &statev1.RunViolationRecord{Kind: kind, Seq: seq, FoundSeq: in.Latest(), Action: action, Actions: in.History.Rank(seq) - t.From, Anywhere: t.Anywhere, WhileLearning: learning}
	rec.Before, _ = before.MarshalBinary() // never fails
	for _, at := range in.History.UpTo(in.History.Before(seq), int(min(rec.Actions, LastActions))) {
		rec.LastActions = append(rec.LastActions, in.History.At(at).T.Action)
	}
	t.Violations = append(slices.Clip(t.Violations), &RunViolation{Record: rec})
}

// exemptsFromRun reports whether a step is fine whatever the run says: a look-up allowed it, or a person did.
func (j *Judge) exemptsFromRun(version *SpecVersionState, in *Instance, seq uint64, violates, learning bool) bool {
	st := in.History.At(seq)
	switch {
	case j.LooksUp(version):
		return violates && version.ConformanceAlone(st) != conformance.Forbidden
	case st.Verdict != typesv1.Verdict_VERDICT_OK:
		return false
	}
	// A sealed model that had all steps of a forbidden run had one of them by an acceptance, which may have expired.
	return version.exempts(*st.T) || violates && !learning && !in.History.leftModel(seq) && (seq < in.Seq || !in.OffModel && in.Awaiting == 0)
}

func ViolationKindOf(v model.Violation) typesv1.RunViolationKind {
	switch v {
	case model.Forbidden:
		return typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN
	case model.NotEquivalent:
		return typesv1.RunViolationKind_RUN_VIOLATION_KIND_NOT_EQUIVALENT
	}
	return typesv1.RunViolationKind_RUN_VIOLATION_KIND_UNSPECIFIED
}

// reportViolations reports violations of the run of an instance, and counts those that a learning model took.
func (j *Judge) reportViolations(version *SpecVersionState, key machine.Key, in *Instance, found []*RunViolation) {
	if j.replaying != nil {
		return
	}
	for _, v := range found {
		seq, learning := v.Record.GetSeq(), v.Record.GetWhileLearning()
		o := j.OccurrenceAt(version, key, in, seq)
		r := &statev1.ReportRecord{
			Kind: typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, Spec: in.Spec.Proto(), State: in.State, Step: o.Ref.Proto(),
			Transition: machine.TransitionProto(o.T), RunViolation: v.Record, Origin: o.origin, Revisable: o.revisable,
			Rejected: !learning && (j.Entry.Level < feature.Counts || in.History.leftModel(seq)) && RejectsForbidden(version.Definition.GetErrorPolicy()),
		}
		if j.Entry.Level >= feature.Lookup {
			r.EventTime, r.AlsoDeviation = o.event, !learning && in.History.At(seq).Verdict != typesv1.Verdict_VERDICT_OK
		}
		if r.AlsoDeviation && conformance.Of(version.Facts(o.T, o.Judgement.GetVerdict(), o.Judgement)) == conformance.Forbidden {
			j.Reports.Add(r, j.Entry.Now) // its deviation says all that the ledger would
		} else {
			j.Report(r)
		}
		if learning || !r.AlsoDeviation && !o.origin.GetDeviates() {
			j.Impact.countStep(version.Key, in, o)
		}
		if learning {
			o.Proof = v.Record
			j.countLearned(version, o)
		}
	}
}

// RejectsForbidden applies the error policy to a step that the specification does not allow.
func RejectsForbidden(p *typesv1.ErrorPolicy) bool {
	return p.GetDeviationNotEquivalent() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}

// ForbidByRun corrects the judgement of a step that only its run forbids, and reports whether it did. If the model or the
// specification has the step, an earlier one led to the wrong state, and is its origin.
func (j *Judge) ForbidByRun(version *SpecVersionState, in *Instance, seq uint64) bool {
	v := in.Run.ProvedBy(seq)
	if v == nil || v.Record.GetWhileLearning() || j.Entry.Level < feature.Lookup {
		return false
	}
	st := *in.History.At(seq)
	switch version.ConformanceAlone(&st) {
	case conformance.Pending, conformance.Forbidden:
		return false
	case conformance.OK:
		st.Verdict = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
		st.Judgement = &typesv1.Judgement{Verdict: st.Verdict, Rule: string(model.RuleN), SpecVersion: version.Key.Version, ModelVersion: version.ModelVersion}
	default:
		st.Judgement = proto.CloneOf(st.Judgement)
	}
	st.Judgement.Reason, st.Judgement.Explanation = model.ReasonRunViolation, ""
	if version.Model.Has(*st.T) || version.Specifies(*st.T) {
		st.Origin = version.misledBy(in, seq)
	}
	in.History.Set(seq, st)
	return true
}

// A learning model accepts every step, even one that its specification forbids. The machine begins to follow an
// instance through the specification at the first step that the specification does not have. Before that step there
// is nothing to check, because the specification has all earlier steps.

// Learns reports whether two conditions hold: the model accepts steps that it does not know, and the feature level of
// the entry allows the machine to check such steps against the specification.
func (j *Judge) Learns(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.Counts && version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING ||
		j.Entry.Level >= feature.Lookup && version.Mode == typesv1.ModelMode_MODEL_MODE_SEALING // for the steps that it has learned
}

// learnsForbidden reports whether a learning model accepts a step that the specification does not have.
func (j *Judge) learnsForbidden(version *SpecVersionState, t model.Transition) bool {
	return j.Learns(version) && !version.Specifies(t)
}

// CountAllowed records the conformance of a step with the verdict OK. A run proves nothing after its first violation, so
// CountAllowed also finds the later steps whose action the specification lacks.
func (j *Judge) CountAllowed(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) {
	if in.Run == nil {
		j.CountConformance(version, in, seq, conformance.OK)
		return
	}
	c, _ := version.ConformanceAt(&in.History, in.Run, seq)
	st := *in.History.At(seq)
	if c == conformance.OK && j.Entry.Level >= feature.Lookup && j.Learns(version) && !j.LooksUp(version) && !st.Kind.jumps(st.T) && !version.Table().HasAction(st.T.Action) && !version.exempts(*st.T) {
		st.Judgement = &typesv1.Judgement{Verdict: st.Verdict, Reason: model.ReasonActionNotInSpec, SpecVersion: version.Key.Version, ModelVersion: version.ModelVersion}
		in.History.Set(seq, st)
		c, _ = version.ConformanceAt(&in.History, in.Run, seq)
		j.reportViolations(version, key, in, []*RunViolation{{Record: &statev1.RunViolationRecord{
			Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: seq, FoundSeq: seq, Action: st.T.Action, WhileLearning: true,
		}}})
	}
	j.CountConformance(version, in, seq, c)
}

// LearnViolation counts and reports a forbidden step that waited for a seal, and that the model has learned instead.
func (j *Judge) LearnViolation(version *SpecVersionState, in *Instance, w *AwaitingStep) {
	old := in.Run.ProvedBy(w.Ref.Seq)
	if old == nil {
		return
	}
	v := &RunViolation{Record: proto.CloneOf(old.Record)}
	v.Record.WhileLearning = true
	in.Run = new(*in.Run)
	in.Run.Violations = slices.Clone(in.Run.Violations)
	in.Run.Violations[slices.Index(in.Run.Violations, old)] = v
	j.reportViolations(version, w.Ref.Key, in, []*RunViolation{v})
}
