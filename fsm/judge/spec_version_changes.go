package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has what relates a version of a specification to others: lazy migrations, ended rollouts, and the earlier versions of a
// migrated instance.

// SuccessorVersion names the target of a version's lazy migration: the version to which an instance moves only just before its next step.
// Most instances have finished, but any of them may take another step, since its row in a database may change. With a successor, a
// migration need not touch the finished instances.
type SuccessorVersion struct {
	// Record is the stored form: the number of the version to which instances move, and since when they do. It is nil if there is no lazy
	// migration, and is replaced, never changed.
	Record *statev1.Heir
	// Change says how the rules of the successor differ from those of the version that instances leave. The goroutine that applies log
	// entries computes it when it first needs it.
	Change *rules.Change
}

// HasSuccessor reports whether other is the version to which a lazy migration moves this version's instances, and may trust that their
// histories show what they have done. It may not if this is a rollout version, whose steps have come from two releases of a service.
func (sv *SpecVersionState) HasSuccessor(other *SpecVersionState) bool {
	return sv.Successor.Record.GetVersion() == other.Key.Version && sv.Definition.GetRollout() == nil
}

// endedRollout is the rollout that came before a version of a specification. It is replaced, never changed.
//
// A step from during a rollout may arrive after its end, and so may the beginning of its instance. So the version after a rollout keeps a
// copy of the rollout version, and the time of a step decides whose transitions the step may take. If a rollout removes
// paid --[ship]-> shipped and ends at 10:00, such a step from 09:59 is still allowed when it arrives at 10:01.
//
// Only the instance's own version counts and reports. So a replay may cross the end of the rollout, and the rollout version may be retired.
type endedRollout struct {
	// record is the stored form of the rollout: the definition of the rollout version, and when the rollout began and ended.
	record *statev1.EndedRollout
	// rolloutVersion is a copy of the version that was in force during the rollout, in which steps from that time are looked up. It has no
	// model, and its rules must not be applied: they do not fit the rule state of any instance.
	rolloutVersion *SpecVersionState
	// waiver checks the rules for a step that happened during the rollout. It demands only what both the rollout version and the version
	// after it demand.
	waiver *rules.RolloutWaiver
}

// Stored returns the rollout as a snapshot of the shard stores it. e may be nil, and then the result is nil.
func (e *endedRollout) Stored() *statev1.EndedRollout {
	if e == nil {
		return nil
	}
	return e.record
}

// SetRollout gives an installed version the rollout that came before it, unless it has that rollout or a later one already. r may be nil.
func (sv *SpecVersionState) SetRollout(r *statev1.EndedRollout) {
	if r.GetBegan() <= sv.Rollout.Stored().GetBegan() {
		return
	}
	rolloutVersion := NewSpecVersionState(sv.Key)
	rolloutVersion.Define(r.GetBridge())
	rolloutVersion.Mode = typesv1.ModelMode_MODEL_MODE_SEALED
	sv.Rollout = &endedRollout{record: r, rolloutVersion: rolloutVersion, waiver: rules.Waive(sv.RuleSet, rolloutVersion.RuleSet)}
}

// overlaps reports whether the ended rollout applied to an instance at some time in the span that the two times bound. For a migrated
// instance, the time before the rollout counts too. For any other it does not: it may come from an event log of earlier days, which its own
// version is meant to judge. No rollout applies on an event clock. e may be nil.
func (e *endedRollout) overlaps(in *Instance, from, until int64) bool {
	if e == nil || from >= e.record.Ended || in.Rules.GetEventClock() {
		return false
	}
	return in.Migrated > 0 || until >= e.record.Began
}

// covers reports whether the ended rollout applied to an instance when its step st happened. It is false for a step whose event time cannot
// be true. e may be nil.
func (e *endedRollout) covers(in *Instance, st *Step) bool {
	if e == nil || st.Extra.GetMisdated() {
		return false
	}
	at := st.TimelineStep(0, 0).NotAfter
	return e.overlaps(in, at, at)
}

// versionForState returns the version in which to look a state up. That is sv, unless only the rollout version that came before sv has the
// state; then it is that rollout version.
func (sv *SpecVersionState) versionForState(state string) *SpecVersionState {
	if sv.Rollout != nil && !sv.HasState(state) && sv.Rollout.rolloutVersion.Table().HasState(state) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// versionForStep returns the version whose transitions the step st may take. That is sv, unless the step happened during the rollout that
// came before sv; then it is the rollout version.
func (sv *SpecVersionState) versionForStep(in *Instance, st *Step) *SpecVersionState {
	if sv.Rollout.covers(in, st) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// versionForNextStep returns the version whose transitions st, the next step of an instance, may take. That is the rollout version that
// came before sv, if st happened during the rollout, or if an allowed step has led the instance to a state that only the rollout version
// has, from which it may go on. Otherwise it is sv.
func (sv *SpecVersionState) versionForNextStep(in *Instance, st *Step) *SpecVersionState {
	version := sv.versionForState(in.State)
	if version != sv && in.History.Has(in.Latest()) && !sv.forbids(in.History.At(in.Latest())) {
		return version
	}
	return sv.versionForStep(in, st)
}

// versionForMissingSteps returns the version whose transitions some missing steps may have taken. That is sv, unless one of them may have
// happened during the rollout that came before sv; then it is the rollout version.
func (sv *SpecVersionState) versionForMissingSteps(in *Instance, missing missingstep.Steps) *SpecVersionState {
	if slices.ContainsFunc(missing, func(m *statev1.MissingStep) bool { return sv.Rollout.overlaps(in, m.From, m.Until) }) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// checkLatest applies the rules to st, the latest step of an instance. If the step happened during the rollout that came before this
// version, or the instance began then, it waives what the rollout version did not demand.
func (sv *SpecVersionState) checkLatest(in *Instance, st *rules.Step) rules.Result {
	switch e, h := sv.Rollout, &in.History; {
	case e == nil:
	case e.covers(in, h.At(st.Seq)):
		return e.waiver.Check(in.Rules, st)
	// The instance began during the rollout. Had its beginning arrived in time, it would have got the rollout version.
	case in.Migrated == 0 && h.Has(1) && e.covers(in, h.At(1)):
		return e.waiver.CheckAfter(in.Rules, st)
	}
	return sv.RuleSet.Check(in.Rules, st)
}

// timesOutLike reports whether another version has the same transition timeout as sv, and applies it to the given state, which it does not
// if its rules time that state themselves.
func (sv *SpecVersionState) timesOutLike(other *SpecVersionState, state string) bool {
	return sv.TimeSettings.Timeout == other.TimeSettings.Timeout && !other.RuleSet.OwnsTimeout(nil, state)
}

// VersionSpan is the part of the life of an instance that one version of its specification has judged. If an order is migrated from version
// 1 to version 2 after its third step, it has two spans: version 1 up to the step 3, and version 2 for all later steps.
//
// Readers see the steps before a migration as the version that judged them explains them. These steps do not keep that version from being
// retired: their outcomes stay the same without it, and only their explanations get shorter.
type VersionSpan struct {
	// Spec is the version that has judged the steps of the span, or a minimal stand-in if the shard has dropped it.
	Spec *SpecVersionState
	// run is the state of the instance's run through the span's version, and may be nil. For a version that the instance has left, it has
	// only the violations that were found, and no frontier.
	run *RunState
	// lastSeq is the sequence number of the last step of the span, and math.MaxUint64 for the present version.
	lastSeq uint64
}

// VersionSpans says which version of its specification has judged which steps of a migrated instance, from the oldest version to the
// present one. It is nil for other instances.
type VersionSpans []VersionSpan

// At returns the version that has judged the step seq of a migrated instance, and the state of the instance's run in that version. For an
// instance that was not migrated, it returns its arguments version and run.
func (all VersionSpans) At(seq uint64, version *SpecVersionState, run *RunState) (*SpecVersionState, *RunState) {
	for _, e := range all {
		if seq <= e.lastSeq {
			return e.Spec, e.run
		}
	}
	return version, run
}

// byNumber returns the version with the given number, if it has judged steps of the migrated instance, and else the parameter present.
func (all VersionSpans) byNumber(number uint64, present *SpecVersionState) *SpecVersionState {
	for _, e := range all {
		if e.Spec.Key.Version == number {
			return e.Spec
		}
	}
	return present
}

// LatestViolation returns where the run of a migrated instance has violated its specification, with the explanation. It takes the newest
// version that has found a violation, and returns nil if none has.
func (all VersionSpans) LatestViolation() *typesv1.RunViolation {
	for _, e := range slices.Backward(all) {
		if v := e.run.ViolationFoundBy(e.lastSeq); v != nil {
			return e.Spec.ViolationMessage(v)
		}
	}
	return nil
}

// isForeignStep reports whether the step seq of an instance's history came before a migration, and means nothing to the present version:
// the specification lacks its transition, and the model either lacks it too, or has it only because a person accepted it.
func (sv *SpecVersionState) isForeignStep(in *Instance, seq uint64) bool {
	if seq > in.Migrated {
		return false
	}
	t := *in.History.At(seq).T
	return !sv.Specifies(t) && (sv.findTransition(t) == nil || sv.acceptsUnspecified(t))
}

// EndVersionSpan returns the list of earlier versions to store in r, the record of an instance that is being migrated away from sv: the
// versions that it had before, and then sv. It leaves out those that no step in the history, no finding and no remembered request id needs.
func (sv *SpecVersionState) EndVersionSpan(r *InstanceRecord) (list []*statev1.EarlierVersion) {
	in := r.Live
	ended := &statev1.EarlierVersion{Version: sv.Key.Version, LastSeq: in.Seq, ErrorPolicy: sv.Definition.GetErrorPolicy()}
	if in.Run != nil {
		for _, v := range in.Run.Violations {
			ended.RunViolations = append(ended.RunViolations, v.Record)
		}
	}
	named, seen := map[uint64]bool{}, map[model.Transition]bool{}
	for seq := in.History.First; seq <= in.Seq; seq++ {
		st := in.History.At(seq)
		for _, f := range st.Findings.List() {
			named[f.SpecVersion] = true
		}
		if t := judgedTransition(*st.T, st.Judgement); seq > in.Migrated && st.Verdict != typesv1.Verdict_VERDICT_OK && sv.Specifies(t) && !seen[t] {
			ended.Specified, seen[t] = append(ended.Specified, machine.TransitionProto(t)), true
		}
	}
	needed := min(in.History.First, in.Seq)
	for i := range r.Window.Len() {
		if e := r.Window.At(i); e.Incarnation == in.Incarnation {
			needed = min(needed, e.Seq)
			break
		}
	}
	for _, e := range append(slices.Clip(r.EarlierVersions), ended) {
		if e.LastSeq >= needed || named[e.Version] {
			list, needed, named[e.Version] = append(list, e), max(needed, e.LastSeq+1), false
		}
	}
	return list
}
