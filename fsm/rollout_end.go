package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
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

// installRollout is setRollout for the content of a command.
func (j *judge) installRollout(version *specVersionState, r *statev1.EndedRollout) {
	if r == nil || j.entry.level < feature.RolloutEnd {
		return
	}
	r.Ended = min(r.Ended, j.entry.now) // the clock of the catalog may be ahead
	version.setRollout(r)
	j.soonestDeadline = 0 // a state of the bridge may be terminal now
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

// versionForRequest is versionForNextStep for a step that is not stored yet.
func (j *judge) versionForRequest(version *specVersionState, in *instance, req *stepRequest) *specVersionState {
	if version.rollout == nil {
		return version
	}
	return version.versionForNextStep(in, &step{time: j.entry.now, stepInput: req.stepInput, orderEvidence: req.orderEvidence})
}

// versionForFirstStep is versionForRequest for the observation that begins or adopts an instance.
func (j *judge) versionForFirstStep(version *specVersionState, o *statev1.Observation, req *stepRequest) *specVersionState {
	if o.GetEventClock() {
		return version
	}
	return j.versionForRequest(version, &instance{}, req)
}

// versionForMissingSteps returns the bridge if a missing step may have happened during the rollout, and else p.
func (sv *specVersionState) versionForMissingSteps(in *instance, missing missingstep.Steps) *specVersionState {
	if slices.ContainsFunc(missing, func(m *statev1.MissingStep) bool { return sv.rollout.spans(in, m.From, m.Until) }) {
		return sv.rollout.rolloutVersion
	}
	return sv
}

// rolloutAllows reports whether the bridge is the way of the next step, and allows its transition.
func (c *stepCheck) rolloutAllows(t model.Transition, req *stepRequest) bool {
	way := c.judge.versionForRequest(c.version, c.in, req)
	switch {
	case way == c.version:
		return false
	case req.stepKind.jumps(&t):
		return c.judge.judgeJump(way, c.in, t, *req).verdict == typesv1.Verdict_VERDICT_OK
	}
	return way.allowsByName(t) && c.judge.forbiddenAfterCause(way, c.in, t, req.cause) == nil
}

// judgeByRollout rules on a step that the bridge allows. The step counts for its transition if the instance's own version has that.
func (c *stepCheck) judgeByRollout(t model.Transition, req stepRequest) transitionVerdict {
	if !req.stepKind.jumps(&t) && c.version.allowsByName(t) {
		req.cause = 0
		return c.judge.lookUp(c.version, c.in, t, req)
	}
	return transitionVerdict{step: step{t: &t, verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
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

// stateUnknown reports whether missing steps may have led an instance to another state than it seems to be in. Readers may call it.
func (x faultExcuser) stateUnknown() bool {
	in := x.in
	if len(in.missing) == 0 {
		return false
	}
	if len(in.possible.GetStates()) > 0 {
		return true
	}
	pending := in.missing.After(x.since(in.latest()))
	table := x.version.versionForMissingSteps(in, pending).table()
	if !table.HasState(in.state) {
		return len(pending) > 0
	}
	isOther := func(state string) bool { return state != in.state }
	return slices.ContainsFunc(table.Actions(in.state), func(action string) bool {
		mayBeMissing := pending.Unnamed() || pending.HasAction(action)
		return mayBeMissing && slices.ContainsFunc(table.Targets(in.state, action), isOther)
	})
}
