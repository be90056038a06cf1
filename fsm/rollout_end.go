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
	// bridge has no model, and its rules do not fit the state of any instance.
	bridge *specState
	waiver *rules.Waiver
}

// stored returns the record of a rollout, and nil for nil.
func (e *endedRollout) stored() *statev1.EndedRollout {
	if e == nil {
		return nil
	}
	return e.record
}

// setRollout gives an installed version the rollout before it, unless the version has that rollout or a later one. r may be nil.
func (p *specState) setRollout(r *statev1.EndedRollout) {
	if r.GetBegan() <= p.rollout.stored().GetBegan() {
		return
	}
	bridge := newSpecState(p.key)
	bridge.define(r.GetBridge())
	bridge.mode = typesv1.ModelMode_MODEL_MODE_SEALED
	p.rollout = &endedRollout{record: r, bridge: bridge, waiver: rules.Waive(p.ruleSet, bridge.ruleSet)}
}

// installRollout is setRollout for the content of a command.
func (s *judge) installRollout(p *specState, r *statev1.EndedRollout) {
	if r == nil || s.entry.level < feature.RolloutEnd {
		return
	}
	r.Ended = min(r.Ended, s.entry.now) // the clock of the catalog may be ahead
	p.setRollout(r)
	s.soonest = 0 // a state of the bridge may be terminal now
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
	if e == nil || st.rare.GetMisdated() {
		return false
	}
	at := st.when(0, 0).NotAfter
	return e.spans(in, at, at)
}

// wayFrom returns the bridge for a state that only the bridge has, and else p.
func (p *specState) wayFrom(state string) *specState {
	if p.rollout != nil && !p.hasState(state) && p.rollout.bridge.table().HasState(state) {
		return p.rollout.bridge
	}
	return p
}

// wayAt returns the bridge for a step from during the rollout, and else p.
func (p *specState) wayAt(in *instance, st *step) *specState {
	if p.rollout.covers(in, st) {
		return p.rollout.bridge
	}
	return p
}

// wayOfNext is wayAt for the next step of an instance. An instance that has rightly come to a state of the other way may go on from there.
func (p *specState) wayOfNext(in *instance, st *step) *specState {
	way := p.wayFrom(in.state)
	if way != p && in.history.has(in.latest()) && !p.forbids(in.history.at(in.latest())) {
		return way
	}
	return p.wayAt(in, st)
}

// wayOfRequest is wayOfNext for a step that is not stored yet.
func (s *judge) wayOfRequest(p *specState, in *instance, req *request) *specState {
	if p.rollout == nil {
		return p
	}
	return p.wayOfNext(in, &step{time: s.entry.now, given: req.given, evidence: req.evidence})
}

// wayOfFirst is wayOfRequest for the observation that begins or adopts an instance.
func (s *judge) wayOfFirst(p *specState, o *statev1.Observation, req *request) *specState {
	if o.GetEventClock() {
		return p
	}
	return s.wayOfRequest(p, &instance{}, req)
}

// wayOfMissing returns the bridge if a missing step may have happened during the rollout, and else p.
func (p *specState) wayOfMissing(in *instance, missing missingstep.Steps) *specState {
	if slices.ContainsFunc(missing, func(m *statev1.MissingStep) bool { return p.rollout.spans(in, m.From, m.Until) }) {
		return p.rollout.bridge
	}
	return p
}

// bridgeAllows reports whether the bridge is the way of the next step, and allows its transition.
func (j *stepJudge) bridgeAllows(t model.Transition, req *request) bool {
	way := j.judge.wayOfRequest(j.p, j.in, req)
	switch {
	case way == j.p:
		return false
	case req.step.jumps(&t):
		return j.judge.ruleOnJump(way, j.in, t, *req).verdict == typesv1.Verdict_VERDICT_OK
	}
	return way.allowsByName(t) && j.judge.forbiddenAfterCause(way, j.in, t, req.cause) == nil
}

// ruleByBridge rules on a step that the bridge allows. The step counts for its transition if the instance's own version has that.
func (j *stepJudge) ruleByBridge(t model.Transition, req request) ruling {
	if !req.step.jumps(&t) && j.p.allowsByName(t) {
		req.cause = 0
		return j.judge.lookUp(j.p, j.in, t, req)
	}
	return ruling{step: step{t: &t, verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
}

// checkLatest is rules.Set.Check for the latest step of an instance.
func (p *specState) checkLatest(in *instance, st *rules.Step) rules.Result {
	switch e, h := p.rollout, &in.history; {
	case e == nil:
	case e.covers(in, h.at(st.Seq)):
		return e.waiver.Check(in.rules, st)
	case in.migrated == 0 && h.has(1) && e.covers(in, h.at(1)): // it would have stayed with the bridge, had it arrived in time
		return e.waiver.CheckAfter(in.rules, st)
	}
	return p.ruleSet.Check(in.rules, st)
}

// idlesLike reports whether another version has the same transition timeout, and applies it to a state.
func (p *specState) idlesLike(other *specState, state string) bool {
	return p.rules.timeout == other.rules.timeout && !other.ruleSet.Times(nil, state)
}

// stateUnknown reports whether missing steps may have led an instance to another state than it seems to be in. Readers may call it.
func (x excuser) stateUnknown() bool {
	in := x.in
	if len(in.missing) == 0 {
		return false
	}
	if len(in.possible.GetStates()) > 0 {
		return true
	}
	pending := in.missing.After(x.since(in.latest()))
	table := x.p.wayOfMissing(in, pending).table()
	if !table.HasState(in.state) {
		return len(pending) > 0
	}
	isOther := func(state string) bool { return state != in.state }
	return slices.ContainsFunc(table.Actions(in.state), func(action string) bool {
		mayBeMissing := pending.Unnamed() || pending.Name(action)
		return mayBeMissing && slices.ContainsFunc(table.Targets(in.state, action), isOther)
	})
}
