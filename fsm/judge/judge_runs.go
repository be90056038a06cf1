package judge

import (
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxFrontierPlaces bounds the frontier of an instance, the set of nodes in the graph of its specification at which it may be. If there
	// are more, the judge assumes that the instance may be anywhere. It may then miss a violation, but never reports a false one.
	MaxFrontierPlaces = 1024
	// MaxLastActions is how many of the preceding actions are kept with a step at which an instance's run violates its specification, to
	// explain that violation to users.
	MaxLastActions = 5
	// maxFollowed bounds how many of an instance's latest steps the judge goes through to compute where in its specification the instance
	// may be (FollowHistory). It applies only if late steps are put in order, since each of them may cause that work again.
	maxFollowed = 2*MaxReplayed + 2
)

// RunState records where in its specification an instance may be, and how its run has violated the specification. An instance has none
// (nil) until it takes a step that its model or its specification lacks.
//
// Invariant: a RunState that an instance has is replaced, never changed. Once the run is forbidden, the frontier is empty, and the judge
// does not follow the run any further.
//
// For example, take unpaid --[pay]-> paid --[pack]-> packed --[ship]-> shipped. After pay, the frontier has the node for paid. If ship
// comes next, no node is left, and Violations says that this step proves the run forbidden.
type RunState struct {
	// Frontier has the nodes in the graph of the specification at which the instance may be, after the steps that the judge has followed.
	Frontier model.Frontier
	// Anywhere is set if the judge at some point had to assume that the instance may be at any node: because it began to follow the
	// instance in the middle of its life, or after a step that tells nothing about the run, such as a resync.
	Anywhere bool
	// FromRank is the rank of the step at which the judge began to follow the instance through its specification.
	FromRank uint64
	// Violations has the ways in which the run violates the specification, at most one of each kind, the weaker first. "Not equivalent"
	// means that the specification can take these actions in this order, but no model with these steps is equivalent to it. "Forbidden"
	// means that it cannot take them at all.
	Violations []*RunViolation
}

// RunViolation records which step proves that an instance's run violates its specification. It also caches the explanation for users, once
// a reader has asked for that.
type RunViolation struct {
	Record  *statev1.RunViolationRecord
	message atomic.Pointer[typesv1.RunViolation]
}

// ViolationFoundBy returns the gravest violation of the specification that the judge had noticed in the run by the time of the step seq, or
// nil. The receiver may be nil.
func (run *RunState) ViolationFoundBy(seq uint64) (found *RunViolation) {
	if run == nil {
		return nil
	}
	for _, v := range run.Violations {
		if v.Record.GetFoundSeq() <= seq {
			found = v
		}
	}
	return found
}

// ViolationProvedBy returns the gravest violation of the specification that the run commits at the step seq itself, or nil. The receiver
// may be nil.
func (run *RunState) ViolationProvedBy(seq uint64) (found *RunViolation) {
	if run == nil {
		return nil
	}
	for _, v := range run.Violations {
		if v.Record.GetSeq() == seq {
			found = v
		}
	}
	return found
}

// AddToRecord writes the run state into the stored form of its instance. For a nil receiver it writes nothing.
func (run *RunState) AddToRecord(rec *statev1.InstanceRecord) {
	if run == nil {
		return
	}
	rec.Frontier, _ = run.Frontier.MarshalBinary() // never fails
	rec.FrontierAnywhere, rec.FrontierFrom = run.Anywhere, run.FromRank
	for _, v := range run.Violations {
		rec.RunViolations = append(rec.RunViolations, v.Record)
	}
}

// followRun follows an instance through its specification by one more step, its latest, which must be in the history already. It reports
// new violations of the specification. If the run is not followed yet, needsRun says whether to begin now. followRun changes the instance,
// so the caller must own it. It does nothing while the version lacks the table that says how each action moves a frontier, which may be
// installed later.
func (j *Judge) followRun(version *SpecVersionState, key machine.Key, in *Instance, needsRun bool) {
	j.reportViolations(version, key, in, j.advanceRun(version, in, needsRun))
}

// advanceRun follows an instance through its specification by one more step, its latest, and returns the new violations without reporting
// them. If the run is not followed yet, it begins with the whole history, provided that needsRun is set or the instance has taken a step
// that its learned model lacks.
func (j *Judge) advanceRun(version *SpecVersionState, in *Instance, needsRun bool) []*RunViolation {
	known := 0
	learning := j.Learns(version) && !j.LooksUp(version) && (!in.OffModel || j.Entry.Level >= feature.Lookup)
	if learning && version.Mode == typesv1.ModelMode_MODEL_MODE_SEALING {
		learning = in.Awaiting == 0 && in.History.At(in.Seq).Verdict == typesv1.Verdict_VERDICT_OK
	}
	switch {
	case version.Frontiers == nil, in.Run != nil && in.Run.Frontier.Violation() == model.Forbidden: // cannot follow, or already forbidden
		return nil
	case j.onlyFaultsMatter(): // this replay only seeks faults, and a run adds none to those that look-ups find
		return nil
	case in.Run != nil:
		in.Run, known = new(*in.Run), len(in.Run.Violations)
		j.followStep(version, in.Run, in, in.Latest(), learning)
	case needsRun || in.OffModel && !j.LooksUp(version):
		in.Run = j.FollowHistory(version, in, learning)
	default:
		return nil
	}
	return in.Run.Violations[known:]
}

// FollowHistory computes where in its specification an instance may be, and how it has violated that, from the steps that its history
// keeps. If the parameter learning is set, the violations are flagged as found while the model was learning.
//
// The run may begin at any node of the specification, unless the judge knows where the instance began. For that, the instance must not be
// adopted, and the history must still have its first step, which must lead to the initial state or be in the model.
func (j *Judge) FollowHistory(version *SpecVersionState, in *Instance, learning bool) *RunState {
	limit := in.History.Len()
	if j.ReordersSteps(version, in) { // bound the work, since each late step may cause it again
		limit = maxFollowed
	}
	steps := in.History.UpTo(in.Latest(), limit)
	whole := len(steps) > 0 && steps[0] == 1
	if whole {
		steps = steps[1:]
	}
	run := &RunState{Frontier: version.internFrontier(version.Frontiers.Anywhere()), Anywhere: true, FromRank: max(2, in.History.First)}
	if len(steps) > 0 {
		run.FromRank = in.History.Rank(steps[0])
	}
	if whole && !in.Adopted && !version.isForeignStep(in, 1) {
		if first := in.History.At(1); first.Verdict == typesv1.Verdict_VERDICT_OK && !version.acceptsUnspecified(*first.T) ||
			first.T.To == version.Definition.GetInitialState() {
			run.Frontier, run.Anywhere = version.internFrontier(version.Frontiers.Start()), false
		}
	}
	for _, seq := range steps {
		j.followStep(version, run, in, seq, learning)
	}
	return run
}

// followStep moves the frontier in run by the step seq, which must be the next one by rank, and adds a violation of the specification if
// the step proves one. It changes run in place, so the caller must own it.
func (j *Judge) followStep(version *SpecVersionState, run *RunState, in *Instance, seq uint64, learning bool) {
	st := in.History.At(seq)
	action := st.T.Action
	before := run.Frontier
	run.Frontier = version.internFrontier(version.Frontiers.Step(before, action))
	kind := ViolationKindOf(run.Frontier.Violation())
	violates := kind != ViolationKindOf(before.Violation())
	ofOtherVersion := version.isForeignStep(in, seq) || violates && seq <= in.Migrated
	if ofOtherVersion || st.Kind.jumps(st.T) || st.Excused() {
		run.Frontier, run.Anywhere = version.internFrontier(version.Frontiers.Anywhere()), true
		return
	}
	if j.Entry.Level >= feature.Lookup && before.Violation() != model.Forbidden && j.exemptsFromRun(version, in, seq, violates, learning) {
		version.resumeRun(run, before, st.T.To)
		return
	}
	if !violates {
		return
	}
	rec := &statev1.RunViolationRecord{
		Kind:          kind,
		Seq:           seq,
		FoundSeq:      in.Latest(),
		Action:        action,
		Actions:       in.History.Rank(seq) - run.FromRank,
		Anywhere:      run.Anywhere,
		WhileLearning: learning,
	}
	rec.Before, _ = before.MarshalBinary() // never fails
	for _, at := range in.History.UpTo(in.History.Before(seq), int(min(rec.Actions, MaxLastActions))) {
		rec.LastActions = append(rec.LastActions, in.History.At(at).T.Action)
	}
	run.Violations = append(slices.Clip(run.Violations), &RunViolation{Record: rec})
}

// exemptsFromRun reports whether the step seq must not count as a violation by the instance's run, because a look-up in the specification
// or a person has allowed it. The parameter violates says whether the step would otherwise be a new violation.
func (j *Judge) exemptsFromRun(version *SpecVersionState, in *Instance, seq uint64, violates, learning bool) bool {
	st := in.History.At(seq)
	switch {
	case j.LooksUp(version):
		return violates && version.ConformanceAlone(st) != conformance.Forbidden
	case st.Verdict != typesv1.Verdict_VERDICT_OK:
		return false
	}
	// The step is exempt if a person has accepted its transition into the model. If a sealed model had all steps of a forbidden run, a
	// person must have accepted one of them, even if that acceptance has expired since.
	return version.acceptsUnspecified(*st.T) || violates && !learning && !in.History.leftModel(seq) && (seq < in.Seq || !in.OffModel && in.Awaiting == 0)
}

// ViolationKindOf converts the kind of a run's violation to its protobuf form. No violation becomes UNSPECIFIED.
func ViolationKindOf(v model.Violation) typesv1.RunViolationKind {
	switch v {
	case model.Forbidden:
		return typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN
	case model.NotEquivalent:
		return typesv1.RunViolationKind_RUN_VIOLATION_KIND_NOT_EQUIVALENT
	}
	return typesv1.RunViolationKind_RUN_VIOLATION_KIND_UNSPECIFIED
}

// reportViolations adds a report to the feed for each violation of the specification that was just found in an instance's run. If a
// learning model has learned the violating step, it also counts that step as a deviation. A replay does neither.
func (j *Judge) reportViolations(version *SpecVersionState, key machine.Key, in *Instance, found []*RunViolation) {
	if j.replaying != nil {
		return
	}
	for _, v := range found {
		seq, learning := v.Record.GetSeq(), v.Record.GetWhileLearning()
		o := j.DeviatingStepAt(version, key, in, seq)
		r := &statev1.ReportRecord{
			Kind: typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, Spec: in.Spec.Proto(), State: in.State, Step: o.Ref.Proto(),
			Transition: machine.TransitionProto(o.T), RunViolation: v.Record, Origin: o.origin, Revisable: o.revisable,
			Rejected: !learning && (j.Entry.Level < feature.Counts || in.History.leftModel(seq)) && RejectsForbidden(version.Definition.GetErrorPolicy()),
		}
		if j.Entry.Level >= feature.Lookup {
			r.EventTime, r.AlsoDeviation = o.eventTime, !learning && in.History.At(seq).Verdict != typesv1.Verdict_VERDICT_OK
		}
		if r.AlsoDeviation && conformance.Of(version.ConformanceFacts(o.T, o.Judgement.GetVerdict(), o.Judgement)) == conformance.Forbidden {
			j.Reports.Add(r, j.Entry.Now) // to the feed only, since the step is counted as a deviation anyway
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

// RejectsForbidden reports whether an error policy treats a forbidden step as an error, which is the default.
func RejectsForbidden(p *typesv1.ErrorPolicy) bool {
	return p.GetDeviationNotEquivalent() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}

// ForbidByRun changes the verdict of the step seq to forbidden if the step is not forbidden by itself, but the instance's run up to it
// violates the specification. It reports whether it did. If the model or the specification has the step's transition, an earlier step must
// have led to the wrong state, and is recorded as the step's origin.
func (j *Judge) ForbidByRun(version *SpecVersionState, in *Instance, seq uint64) bool {
	v := in.Run.ViolationProvedBy(seq)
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
		st.Origin = version.originOfViolation(in, seq)
	}
	in.History.Set(seq, st)
	return true
}

// A learning model accepts every step, even one that its specification forbids. The judge begins to follow an instance through the
// specification at the first step that the specification does not have. Before that step there is nothing to check, because the
// specification has all earlier steps.

// Learns reports whether the model of a version is still learning, and the feature level lets the judge check the learned steps against the
// specification. From feature.Lookup on, a model that is being sealed counts as learning.
func (j *Judge) Learns(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.Counts && version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING ||
		j.Entry.Level >= feature.Lookup && version.Mode == typesv1.ModelMode_MODEL_MODE_SEALING // for steps learned before the seal
}

// learnsForbidden reports whether the model of a version is learning, and so would learn the transition t, although the specification lacks
// t.
func (j *Judge) learnsForbidden(version *SpecVersionState, t model.Transition) bool {
	return j.Learns(version) && !version.Specifies(t)
}

// CountAllowed counts the conformance of the step seq, whose verdict is OK. While a model learns, every step has that verdict, even one
// that the specification forbids. Following the instance's run finds only the first such step. So CountAllowed itself reports a later one,
// if the specification lacks its action altogether.
func (j *Judge) CountAllowed(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) {
	if in.Run == nil {
		j.CountConformance(version, in, seq, conformance.OK)
		return
	}
	c, _ := version.ConformanceAt(&in.History, in.Run, seq)
	st := *in.History.At(seq)
	if c == conformance.OK && j.Entry.Level >= feature.Lookup && j.Learns(version) && !j.LooksUp(version) &&
		!st.Kind.jumps(st.T) && !version.Table().HasAction(st.T.Action) && !version.acceptsUnspecified(*st.T) {
		st.Judgement = &typesv1.Judgement{
			Verdict:      st.Verdict,
			Reason:       model.ReasonActionNotInSpec,
			SpecVersion:  version.Key.Version,
			ModelVersion: version.ModelVersion,
		}
		in.History.Set(seq, st)
		c, _ = version.ConformanceAt(&in.History, in.Run, seq)
		j.reportViolations(version, key, in, []*RunViolation{{Record: &statev1.RunViolationRecord{
			Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: seq, FoundSeq: seq, Action: st.T.Action, WhileLearning: true,
		}}})
	}
	j.CountConformance(version, in, seq, c)
}

// LearnViolation handles a step w that awaited its verdict while the model was being sealed, and that the model has learned after all. If
// the instance's run violates the specification at that step, LearnViolation flags the violation as found while learning, and counts and
// reports it.
func (j *Judge) LearnViolation(version *SpecVersionState, in *Instance, w *AwaitingStep) {
	old := in.Run.ViolationProvedBy(w.Ref.Seq)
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
