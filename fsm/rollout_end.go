package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A step from during a rollout may arrive after its end, and so may the beginning of its instance. So the version after a rollout keeps
// a copy of the bridge, and the time of a step decides which of the two is its way: the version whose transitions the step may take.
// Only the instance's own version counts and reports. So a replay may cross the end, and the bridge may be retired.

// endedRollout is the rollout before a version. It is replaced, never changed.
type endedRollout struct {
	record *statev1.EndedRollout
	// rolloutVersion has no model, and its rules do not fit the state of any instance.
	rolloutVersion *specVersionState
	waiver         *rules.RolloutWaiver
}

// stored returns the record of a rollout, and nil for nil.
func (e *endedRollout) stored() *statev1.EndedRollout {
	if e == nil {
		return nil
	}
	return e.record
}

// setRollout gives an installed version the rollout before it, unless the version has that rollout or a later one. r may be nil.
func (sv *specVersionState) setRollout(r *statev1.EndedRollout) {
	if r.GetBegan() <= sv.rollout.stored().GetBegan() {
		return
	}
	bridge := newSpecVersionState(sv.key)
	bridge.define(r.GetBridge())
	bridge.mode = typesv1.ModelMode_MODEL_MODE_SEALED
	sv.rollout = &endedRollout{record: r, rolloutVersion: bridge, waiver: rules.Waive(sv.ruleSet, bridge.ruleSet)}
}

// spans reports whether both ways were open to an instance at some time of a period. An instance that was not migrated may come from
// a log of earlier days, which its own version is meant to judge. e may be nil.
func (e *endedRollout) spans(in *instance, from, until int64) bool {
	if e == nil || from >= e.record.Ended || in.rules.GetEventClock() {
		return false
	}
	return in.migrated > 0 || until >= e.record.Began
}

// covers reports whether a step happened during the rollout. e may be nil.
func (e *endedRollout) covers(in *instance, st *step) bool {
	if e == nil || st.extra.GetMisdated() {
		return false
	}
	at := st.timelineStep(0, 0).NotAfter
	return e.spans(in, at, at)
}

// versionForState returns the bridge for a state that only the bridge has, and else p.
func (sv *specVersionState) versionForState(state string) *specVersionState {
	if sv.rollout != nil && !sv.hasState(state) && sv.rollout.rolloutVersion.table().HasState(state) {
		return sv.rollout.rolloutVersion
	}
	return sv
}

// versionForStep returns the bridge for a step from during the rollout, and else p.
func (sv *specVersionState) versionForStep(in *instance, st *step) *specVersionState {
	if sv.rollout.covers(in, st) {
		return sv.rollout.rolloutVersion
	}
	return sv
}

// versionForNextStep is versionForStep for the next step of an instance. An instance that has rightly come to a state of the other way may go on from there.
func (sv *specVersionState) versionForNextStep(in *instance, st *step) *specVersionState {
	way := sv.versionForState(in.state)
	if way != sv && in.history.has(in.latest()) && !sv.forbids(in.history.at(in.latest())) {
		return way
	}
	return sv.versionForStep(in, st)
}

// versionForMissingSteps returns the bridge if a missing step may have happened during the rollout, and else p.
func (sv *specVersionState) versionForMissingSteps(in *instance, missing missingstep.Steps) *specVersionState {
	if slices.ContainsFunc(missing, func(m *statev1.MissingStep) bool { return sv.rollout.spans(in, m.From, m.Until) }) {
		return sv.rollout.rolloutVersion
	}
	return sv
}

// checkLatest is rules.Set.Check for the latest step of an instance.
func (sv *specVersionState) checkLatest(in *instance, st *rules.Step) rules.Result {
	switch e, h := sv.rollout, &in.history; {
	case e == nil:
	case e.covers(in, h.at(st.Seq)):
		return e.waiver.Check(in.rules, st)
	case in.migrated == 0 && h.has(1) && e.covers(in, h.at(1)): // it would have stayed with the bridge, had it arrived in time
		return e.waiver.CheckAfter(in.rules, st)
	}
	return sv.ruleSet.Check(in.rules, st)
}

// timesOutLike reports whether another version has the same transition timeout, and applies it to a state.
func (sv *specVersionState) timesOutLike(other *specVersionState, state string) bool {
	return sv.ageLimits.timeout == other.ageLimits.timeout && !other.ruleSet.OwnsTimeout(nil, state)
}

// judgedTransition returns the transition that a judgement is about.
func judgedTransition(t model.Transition, judgement *typesv1.Judgement) model.Transition {
	if judgement.GetCauseSeq() != 0 {
		t.From = judgement.GetCauseState()
	}
	return t
}

// The steps before a migration are read by the version that judged them. They do not keep it from being retired: their
// outcomes stay the same without it, and their explanations get shorter.

// versionSpan is the part of the life of an instance in one version, up to the step last.
type versionSpan struct {
	spec *specVersionState
	run  *runState
	last uint64
}

// versionSpans has the eras of a migrated instance up to the present one. It is nil for other instances.
type versionSpans []versionSpan

// at returns the version and the trail that judged a step: the given ones, unless the instance was migrated.
func (all versionSpans) at(seq uint64, version *specVersionState, run *runState) (*specVersionState, *runState) {
	for _, e := range all {
		if seq <= e.last {
			return e.spec, e.run
		}
	}
	return version, run
}

// version returns the version with a number, or else p.
func (all versionSpans) version(number uint64, version *specVersionState) *specVersionState {
	for _, e := range all {
		if e.spec.key.Version == number {
			return e.spec
		}
	}
	return version
}

// violation returns the latest violation of the run, nil if there is none.
func (all versionSpans) violation() *typesv1.RunViolation {
	for _, e := range slices.Backward(all) {
		if v := e.run.foundBy(e.last); v != nil {
			return e.spec.violationMessage(v)
		}
	}
	return nil
}

// isForeignStep reports whether a step came before a migration, and means nothing to the present version.
func (sv *specVersionState) isForeignStep(in *instance, seq uint64) bool {
	if seq > in.migrated {
		return false
	}
	t := *in.history.at(seq).t
	return !sv.specifies(t) && (sv.findTransition(t) == nil || sv.exempts(t))
}

// endVersionSpan returns the earlier versions of an instance that leaves p. It drops those that no kept step, finding or request needs.
func (sv *specVersionState) endVersionSpan(r *instanceRecord) (list []*statev1.EarlierVersion) {
	in := r.live
	ended := &statev1.EarlierVersion{Version: sv.key.Version, LastSeq: in.seq, ErrorPolicy: sv.definition.GetErrorPolicy()}
	if in.run != nil {
		for _, v := range in.run.violations {
			ended.RunViolations = append(ended.RunViolations, v.record)
		}
	}
	named, seen := map[uint64]bool{}, map[model.Transition]bool{}
	for seq := in.history.first; seq <= in.seq; seq++ {
		st := in.history.at(seq)
		for _, f := range st.findings.List() {
			named[f.SpecVersion] = true
		}
		if t := judgedTransition(*st.t, st.judgement); seq > in.migrated && st.verdict != typesv1.Verdict_VERDICT_OK && sv.specifies(t) && !seen[t] {
			ended.Specified, seen[t] = append(ended.Specified, transitionProto(t)), true
		}
	}
	needed := min(in.history.first, in.seq)
	for i := range r.window.Len() {
		if e := r.window.At(i); e.Incarnation == in.incarnation {
			needed = min(needed, e.Seq)
			break
		}
	}
	for _, e := range append(slices.Clip(r.earlier), ended) {
		if e.LastSeq >= needed || named[e.Version] {
			list, needed, named[e.Version] = append(list, e), max(needed, e.LastSeq+1), false
		}
	}
	return list
}

// hasState reports whether the specification or its model has a state.
func (sv *specVersionState) hasState(state string) bool {
	return sv.table().HasState(state) || sv.model.Reaches(state) || sv.mode != typesv1.ModelMode_MODEL_MODE_SEALED && sv.learned.Reaches(state)
}

// hasSuccessor reports whether another version is the heir, and can rely on what this one has seen. A bridge has seen other code too.
func (sv *specVersionState) hasSuccessor(other *specVersionState) bool {
	return sv.successor.record.GetVersion() == other.key.Version && sv.definition.GetRollout() == nil
}
