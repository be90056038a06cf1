package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Most instances have finished, but any of them may take another step: its row may change. So a version can have an heir, to which each of
// its instances moves just before its next step. A migration to the heir can then pass over the finished instances.

// SuccessorVersion is the part of a SpecVersionState that names its heir.
type SuccessorVersion struct {
	// Record is nil if there is none. It is replaced, never changed.
	Record *statev1.Heir
	// Change leads to the rules of the heir. Apply computes it when it first needs it.
	Change *rules.Change
}

// HasSuccessor reports whether another version is the heir, and can rely on what this one has seen. A bridge has seen other code too.
func (sv *SpecVersionState) HasSuccessor(other *SpecVersionState) bool {
	return sv.Successor.Record.GetVersion() == other.Key.Version && sv.Definition.GetRollout() == nil
}

// A step from during a rollout may arrive after its end, and so may the beginning of its instance. So the version after a rollout keeps
// a copy of the bridge, and the time of a step decides which of the two is its way: the version whose transitions the step may take.
// Only the instance's own version counts and reports. So a replay may cross the end, and the bridge may be retired.

// endedRollout is the rollout before a version. It is replaced, never changed.
type endedRollout struct {
	record *statev1.EndedRollout
	// rolloutVersion has no model, and its rules do not fit the state of any instance.
	rolloutVersion *SpecVersionState
	waiver         *rules.RolloutWaiver
}

// Stored returns the record of a rollout, and nil for nil.
func (e *endedRollout) Stored() *statev1.EndedRollout {
	if e == nil {
		return nil
	}
	return e.record
}

// SetRollout gives an installed version the rollout before it, unless the version has that rollout or a later one. r may be nil.
func (sv *SpecVersionState) SetRollout(r *statev1.EndedRollout) {
	if r.GetBegan() <= sv.Rollout.Stored().GetBegan() {
		return
	}
	bridge := NewSpecVersionState(sv.Key)
	bridge.Define(r.GetBridge())
	bridge.Mode = typesv1.ModelMode_MODEL_MODE_SEALED
	sv.Rollout = &endedRollout{record: r, rolloutVersion: bridge, waiver: rules.Waive(sv.RuleSet, bridge.RuleSet)}
}

// spans reports whether both ways were open to an instance at some time of a period. An instance that was not migrated may come from
// a log of earlier days, which its own version is meant to judge. e may be nil.
func (e *endedRollout) spans(in *Instance, from, until int64) bool {
	if e == nil || from >= e.record.Ended || in.Rules.GetEventClock() {
		return false
	}
	return in.Migrated > 0 || until >= e.record.Began
}

// covers reports whether a step happened during the rollout. e may be nil.
func (e *endedRollout) covers(in *Instance, st *Step) bool {
	if e == nil || st.Extra.GetMisdated() {
		return false
	}
	at := st.TimelineStep(0, 0).NotAfter
	return e.spans(in, at, at)
}

// versionForState returns the bridge for a state that only the bridge has, and else p.
func (sv *SpecVersionState) versionForState(state string) *SpecVersionState {
	if sv.Rollout != nil && !sv.HasState(state) && sv.Rollout.rolloutVersion.Table().HasState(state) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// versionForStep returns the bridge for a step from during the rollout, and else p.
func (sv *SpecVersionState) versionForStep(in *Instance, st *Step) *SpecVersionState {
	if sv.Rollout.covers(in, st) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// versionForNextStep is versionForStep for the next step of an instance. An instance that has rightly come to a state of the other way may go on from there.
func (sv *SpecVersionState) versionForNextStep(in *Instance, st *Step) *SpecVersionState {
	way := sv.versionForState(in.State)
	if way != sv && in.History.Has(in.Latest()) && !sv.forbids(in.History.At(in.Latest())) {
		return way
	}
	return sv.versionForStep(in, st)
}

// versionForMissingSteps returns the bridge if a missing step may have happened during the rollout, and else p.
func (sv *SpecVersionState) versionForMissingSteps(in *Instance, missing missingstep.Steps) *SpecVersionState {
	if slices.ContainsFunc(missing, func(m *statev1.MissingStep) bool { return sv.Rollout.spans(in, m.From, m.Until) }) {
		return sv.Rollout.rolloutVersion
	}
	return sv
}

// checkLatest is rules.Set.Check for the latest step of an instance.
func (sv *SpecVersionState) checkLatest(in *Instance, st *rules.Step) rules.Result {
	switch e, h := sv.Rollout, &in.History; {
	case e == nil:
	case e.covers(in, h.At(st.Seq)):
		return e.waiver.Check(in.Rules, st)
	case in.Migrated == 0 && h.Has(1) && e.covers(in, h.At(1)): // it would have stayed with the bridge, had it arrived in time
		return e.waiver.CheckAfter(in.Rules, st)
	}
	return sv.RuleSet.Check(in.Rules, st)
}

// timesOutLike reports whether another version has the same transition timeout, and applies it to a state.
func (sv *SpecVersionState) timesOutLike(other *SpecVersionState, state string) bool {
	return sv.AgeLimits.Timeout == other.AgeLimits.Timeout && !other.RuleSet.OwnsTimeout(nil, state)
}

// The steps before a migration are read by the version that judged them. They do not keep it from being retired: their
// outcomes stay the same without it, and their explanations get shorter.

// VersionSpan is the part of the life of an instance in one version, up to the step last.
type VersionSpan struct {
	Spec *SpecVersionState
	run  *RunState
	last uint64
}

// VersionSpans has the eras of a migrated instance up to the present one. It is nil for other instances.
type VersionSpans []VersionSpan

// At returns the version and the trail that judged a step: the given ones, unless the instance was migrated.
func (all VersionSpans) At(seq uint64, version *SpecVersionState, run *RunState) (*SpecVersionState, *RunState) {
	for _, e := range all {
		if seq <= e.last {
			return e.Spec, e.run
		}
	}
	return version, run
}

// version returns the version with a number, or else p.
func (all VersionSpans) version(number uint64, version *SpecVersionState) *SpecVersionState {
	for _, e := range all {
		if e.Spec.Key.Version == number {
			return e.Spec
		}
	}
	return version
}

// Violation returns the latest violation of the run, nil if there is none.
func (all VersionSpans) Violation() *typesv1.RunViolation {
	for _, e := range slices.Backward(all) {
		if v := e.run.FoundBy(e.last); v != nil {
			return e.Spec.ViolationMessage(v)
		}
	}
	return nil
}

// isForeignStep reports whether a step came before a migration, and means nothing to the present version.
func (sv *SpecVersionState) isForeignStep(in *Instance, seq uint64) bool {
	if seq > in.Migrated {
		return false
	}
	t := *in.History.At(seq).T
	return !sv.Specifies(t) && (sv.findTransition(t) == nil || sv.exempts(t))
}

// EndVersionSpan returns the earlier versions of an instance that leaves p. It drops those that no kept step, finding or request needs.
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
	for _, e := range append(slices.Clip(r.Earlier), ended) {
		if e.LastSeq >= needed || named[e.Version] {
			list, needed, named[e.Version] = append(list, e), max(needed, e.LastSeq+1), false
		}
	}
	return list
}
