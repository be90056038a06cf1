package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// stepCheck has the parts of judgeStep.
type stepCheck struct {
	judge   *judge
	rec     *instanceRecord
	in      *instance
	version *specVersionState
}

// judgeStep adds a step to the instance of a record, and judges it. It serves new steps and replays alike. If it refuses the step, it
// has not changed the record.
func (j *judge) judgeStep(rec *instanceRecord, version *specVersionState, t model.Transition, req stepRequest) *Error {
	in := rec.live
	check := stepCheck{j, rec, in, version}

	// Is the transition allowed, if need be after the steps that are missing?
	var r transitionVerdict
	var crossed missingstep.Crossing
	marked := len(in.missing) > 0 && t.From != ""
	if marked {
		crossed, r = faultExcuser{j, version, rec.key, in}.crossNext(t, &req)
	}
	switch {
	case crossed.Explains(): // crossNext has ruled
	case check.rolloutAllows(t, &req):
		r = check.judgeByRollout(t, req)
	case req.stepKind.jumps(&t):
		r = j.judgeJump(version, in, t, req)
	case j.looksUp(version):
		r = j.lookUp(version, in, t, req)
	default:
		var err *Error
		if r, err = j.compareWithModel(version, in, t, req); err != nil {
			return err
		}
	}
	if j.replaying != nil {
		r = faultExcuser{j, version, rec.key, in}.excuseUndecided(r)
	}
	r.time, r.stepInput, r.kind, r.orderEvidence, r.rankOffset = j.entry.now, req.stepInput, req.stepKind, req.orderEvidence, req.rankOffset

	// Has the step come in time?
	if req.hasFlag(movable) && req.replayedSeq == 0 && !req.hasImpliedStep {
		j.saveIfDue(version, in)
	}
	wait := check.endWait(&r.step, &req)
	req.wentLive = wait.wentLive

	// The instance takes the step.
	seq := check.addStep(&r.step, req.replayedSeq)
	if marked {
		faultExcuser{j, version, rec.key, in}.applyCrossing(seq, t, crossed)
	}
	if req.stepKind == stepResynced && !check.omitsResync() {
		in.editPossible().Resynced = true
	}
	if wait.stillTimedOut {
		in.timedOut = seq
	}

	// Does it keep the rules? Then the wait for the next step begins.
	impossible := check.applyRules(&r.step, &req)
	if req.replayedSeq == 0 && !check.omitsEventTimes() {
		check.beginWait(&r.step, seq)
	}

	// Count and report.
	if impossible || wait.impossible || req.extra.GetMisdated() {
		j.countImpossible(rec.key, in, seq)
	}
	check.followRun(seq, r.leaves)
	check.countVerdict(seq, &r, &req)
	return nil
}

// timeoutOutcome is what a step means for the time that its instance has waited for it.
type timeoutOutcome struct {
	// impossible is set if the time of the step cannot be true.
	impossible bool
	// stillTimedOut is set if the step stands for a gap without progress, so that a reported timeout goes on.
	stillTimedOut bool
	// wentLive is that of request.
	wentLive bool
}

// endWait reports or withdraws the transition timeout before a step that is about to be added. A step after a gap gets the times that
// its rows tell.
func (c *stepCheck) endWait(st *step, req *stepRequest) timeoutOutcome {
	if c.omitsGapTimes() {
		return c.legacyEndWait(req)
	}
	var gap *gapProgress
	if st.kind.afterGap() {
		c.version.dateByRows(c.in, st, req)
		gap = c.version.gapProgressOf(c.in, st)
	}
	return c.endWaitAfter(gap, req)
}

// endWaitAfter is endWait once the gap before the step is known. gap is nil if there is none.
func (c *stepCheck) endWaitAfter(gap *gapProgress, req *stepRequest) (wait timeoutOutcome) {
	timedOut := c.in.timedOut != 0 && c.in.timedOut == c.in.latest()
	wait.stillTimedOut = timedOut && gap != nil && gap.noProgress
	wait.impossible = c.judge.endTimeout(c.version, c.rec.key, c.in, req)
	c.judge.withdrawTimeout(c.version, c.rec, req, gap)
	wait.wentLive = c.in.goLive(req)
	return wait
}

// addStep makes a step the latest one of the instance, and returns its sequence number. again is that of request.
func (c *stepCheck) addStep(st *step, again uint64) (seq uint64) {
	in, seq := c.in, again
	if seq == 0 {
		in.seq++
		seq = in.seq
		in.history.append(*st, historyLimit(c.version.definition))
	} else {
		in.history.set(seq, *st)
	}
	in.state, in.behind = st.t.To, in.seq-seq
	return seq
}

// applyRules gives the rules the latest step, and the past that holds after it. It reports whether the time of the step cannot be true.
func (c *stepCheck) applyRules(st *step, req *stepRequest) (impossible bool) {
	in, set := c.in, c.version.ruleSet
	if in.history.ownedFrom == 0 && req.replayedSeq == 0 { // no reader has the new step yet, so its findings need no copy of the history
		in.history.ownedFrom = in.seq
		defer func() { in.history.ownedFrom = 0 }()
	}
	concernsAll := set.Len() > 0 && (c.hidesActions(st) || c.version.rollout.covers(in, st))
	if concernsAll || set.Concerns(in.rules, st.t.Action, st.t.To) {
		impossible = c.judge.checkRules(c.version, c.rec.key, in, req)
	}
	if req.backfill != nil {
		state := in.state
		if req.adoption != nil {
			state = req.adoption.backfillState
		}
		c.judge.applyBackfill(c.version, c.rec.key, in, req.backfill, state)
	}
	return impossible
}

// hidesActions reports whether a step may stand for other actions than its own.
func (c *stepCheck) hidesActions(st *step) bool {
	return c.judge.standsForUnseen(st.kind) || len(c.judge.ambiguousActions(c.version, st)) > 0
}

// beginWait lets the transition timeout count from the time at which a new step happened.
func (c *stepCheck) beginWait(st *step, seq uint64) {
	if c.in.rules != nil || st.timeoutStart() != 0 {
		c.judge.beginTimeout(c.version, c.in)
		c.judge.backlogs.observe(c.in, seq, c.judge.entry.now)
	}
}

// followRun follows the run of the instance through its specification, and reports its violations. leaves is that of ruling.
func (c *stepCheck) followRun(seq uint64, leaves bool) {
	found := c.judge.advanceRun(c.version, c.in, leaves)
	c.judge.forbidByRun(c.version, c.in, seq)
	c.judge.reportViolations(c.version, c.rec.key, c.in, found)
}

// countVerdict counts a step as taken or as a deviation, or lets it await its verdict.
func (c *stepCheck) countVerdict(seq uint64, r *transitionVerdict, req *stepRequest) {
	version, key, in := c.version, c.rec.key, c.in
	switch in.history.at(seq).verdict {
	case typesv1.Verdict_VERDICT_OK:
		c.judge.countAllowed(version, key, in, seq)
	case typesv1.Verdict_VERDICT_PENDING:
		c.judge.await(version, in, in.ref(key), *r, *req)
	default:
		in.offModel = true
		o := c.judge.occurrenceAt(version, key, in, seq)
		o.t = *r.judged
		c.judge.countAndReportDeviation(version, in, o)
	}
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

func historyLimit(s *typesv1.Specification) int {
	if n := s.GetHistoryLimit(); n > 0 {
		return int(n)
	}
	return spec.DefaultHistoryLimit
}

// transitionVerdict is what a shard decides about a step before it stores it.
type transitionVerdict struct {
	// step has the transition, the verdict, and for a deviation that is decided, the judgement and the origin.
	step
	// judged is the transition that the verdict is about. Unless cause is 0, it begins where the step with that number had
	// led; see forbiddenAfterCause.
	judged *model.Transition
	cause  uint64
	// leaves is set if the shard must follow the instance through the specification from this step on.
	leaves bool
}

// looksUp reports whether the entry decides the steps of a specification by their names.
func (j *judge) looksUp(version *specVersionState) bool {
	return j.entry.level >= LevelLookup && lookup.Judges(version.definition)
}

// compareWithModel rules on a step by a learned model: the model has the step or learns it, or else the step awaits a
// verdict.
func (j *judge) compareWithModel(version *specVersionState, inst *instance, t model.Transition, req stepRequest) (transitionVerdict, *Error) {
	cause := req.cause
	r := transitionVerdict{step: step{t: version.findTransition(t), verdict: typesv1.Verdict_VERDICT_OK}, leaves: j.learnsForbidden(version, t)}
	if r.t == nil && version.mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		if err := j.checkModelLimit(version, t, req.stepKind); err != nil && !req.admitted {
			return r, err
		}
		r.t = j.learn(version.key, t)
	}
	known := r.t != nil
	if known {
		j.tally(version.key, *r.t)
	} else {
		r.t, r.verdict, r.leaves = new(t), typesv1.Verdict_VERDICT_PENDING, version.mode == typesv1.ModelMode_MODEL_MODE_SEALED
	}
	r.judged = r.t
	if cause != 0 && version.mode == typesv1.ModelMode_MODEL_MODE_SEALED && (known || version.specifies(t)) {
		if led := j.forbiddenAfterCause(version, inst, t, cause); led != nil {
			r.judged, r.cause, r.verdict = led, cause, typesv1.Verdict_VERDICT_PENDING
		}
	}
	return r, nil
}

// lookUp rules on a step by the names in the specification. The model only adds the transitions that people have
// decided on, and tells whether an allowed step is new.
func (j *judge) lookUp(version *specVersionState, inst *instance, t model.Transition, req stepRequest) transitionVerdict {
	r := transitionVerdict{step: step{t: version.findTransition(t), verdict: typesv1.Verdict_VERDICT_OK}}
	reason := ""
	if r.t != nil {
		j.tally(version.key, *r.t)
	} else {
		var path []model.Transition
		r.t = new(t)
		if path, reason = version.table().Find(t); reason == "" && !j.countPath(version, path) {
			reason = model.ReasonAllowed
		}
	}
	r.judged = r.t
	if reason == "" || reason == model.ReasonAllowed {
		if led := j.forbiddenAfterCause(version, inst, t, req.cause); led != nil {
			r.judged, r.cause, reason = led, req.cause, model.ReasonActionNotEnabled
		}
	}
	if reason == "" {
		return r
	}
	r.judgement = withCauses(version.lookedUp(*r.judged, reason), r.judged.From, r.cause, req.missing)
	r.verdict, r.leaves = r.judgement.GetVerdict(), reason != model.ReasonAllowed
	if !version.table().HasState(r.judged.From) {
		r.origin = version.strayedBy(inst, j.entry.level)
	}
	return r
}

// countPath counts the transitions that an allowed step stands for, if the model has them all or can learn them.
func (j *judge) countPath(version *specVersionState, path []model.Transition) bool {
	learns := version.mode == typesv1.ModelMode_MODEL_MODE_LEARNING && !version.full()
	if len(path) == 0 || slices.ContainsFunc(path, func(t model.Transition) bool {
		return version.findTransition(t) == nil && !(learns && version.specifies(t))
	}) {
		return false
	}
	for _, t := range path {
		if version.findTransition(t) == nil && j.replaying == nil {
			j.learn(version.key, t)
		}
		j.tally(version.key, t)
	}
	return true
}

// A step can name its causes: the steps that it follows from. Such a step must be allowed twice: in the current
// state of the instance, and in the state to which its cause had led. The second check does not depend on the
// order in which the steps arrive. For example, a program ships because it saw the order, and does not wait for
// the payment. It ships too early, even if the payment happens to arrive first.

// forbiddenAfterCause checks a step that the current state of the instance allows in the earlier state to which its
// cause had led. If that state forbids it, it returns the transition that the step would have taken from there, else
// nil. The check needs a history that still has the cause.
func (j *judge) forbiddenAfterCause(version *specVersionState, inst *instance, t model.Transition, cause uint64) *model.Transition {
	if cause == 0 || cause == inst.latest() || !inst.history.has(cause) {
		return nil
	}
	state := inst.history.at(cause).t.To
	if cause <= inst.migrated && !version.hasState(state) {
		return nil
	}
	if _, allowed := version.transitionMap().Leads(state, t.Action); allowed || version.model.LeavesBy(state, t.Action) {
		return nil
	}
	// A state that the specification lacks was reported with the cause, and says nothing about this step.
	if j.looksUp(version) && (!version.table().HasState(state) || version.table().Enables(state, t.Action) || t.Action == spec.Internal && t.From == t.To) {
		return nil
	}
	return new(version.ledFrom(state, t))
}

// withCauses adds to a judgement the cause in whose state the step was judged, if cause is not 0, and the requests for which
// the step waited in vain. It does not change j.
func withCauses(judgement *typesv1.Judgement, state string, cause uint64, missing []string) *typesv1.Judgement {
	if cause != 0 || len(missing) > 0 {
		judgement = proto.CloneOf(judgement)
		judgement.MissingCauses = missing
	}
	if cause != 0 {
		judgement.CauseState, judgement.CauseSeq = state, cause
	}
	return judgement
}

// targetFrom returns the state to which a step leads that names none.
func (j *judge) targetFrom(version *specVersionState, key Key, from, action string) (string, *Error) {
	switch to := j.targets(version, from, action); {
	case len(to) == 1:
		return to[0], nil
	case len(to) > 1:
		return "", Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the action %q leads from the state %q of %q to several states: name the one that the instance is in now, %s", action, from, key.ID, wording.List(to, "or"))
	case j.entry.level >= LevelLookup && !j.looksUp(version) && version.leadsOn(from, action):
		return "", Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the model has not seen where the action %q leads from the state %q of %q: name the state that the instance is in now", action, from, key.ID)
	}
	return from, nil
}

// targets lists the states that an action may lead to: by the specification, by the model, or for a forbidden action,
// by where it leads from other states.
func (j *judge) targets(version *specVersionState, from, action string) []string {
	if j.entry.level < LevelLookup {
		to, _ := version.transitionMap().Leads(from, action)
		return to
	}
	table := version.table()
	specified := table.Targets(from, action)
	if len(specified) > 1 && version.definition.GetRollout() != nil {
		return table.Joined(specified)
	}
	if len(specified) > 0 && j.looksUp(version) {
		return specified
	}
	seen := version.seenTargets(from, action)
	ownNames := len(seen) > 0 && !slices.ContainsFunc(seen, func(to string) bool {
		return table.HasState(to) || version.accepted.Has(model.Transition{From: from, Action: action, To: to})
	})
	switch {
	case len(specified) > 0 && !ownNames:
		return specified
	case len(seen) > 0:
		return seen
	}
	if to, _ := version.transitionMap().Leads(from, action); len(to) == 1 {
		return []string{table.Unmoved(model.Transition{From: from, Action: action, To: to[0]})}
	}
	return nil
}

// checkModelLimit refuses a step that a full model would have to learn.
func (j *judge) checkModelLimit(version *specVersionState, t model.Transition, kind stepKind) *Error {
	if version.mode != typesv1.ModelMode_MODEL_MODE_LEARNING || !version.full() || j.looksUp(version) || kind.jumps(&t) || version.findTransition(t) != nil {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_MODEL_LIMIT,
		"the model of %q has reached %d transitions and cannot learn more: its states probably carry data, such as an id or a count", version.key.Name, spec.MaxModelTransitions)
}

// judgeJump rules on a step that jumps. It needs no comparison with the model, so the verdict is there at once.
func (j *judge) judgeJump(version *specVersionState, in *instance, t model.Transition, req stepRequest) transitionVerdict {
	r := transitionVerdict{step: step{t: version.findTransition(t), verdict: typesv1.Verdict_VERDICT_OK}}
	accepted := r.t != nil
	if !accepted {
		r.t = new(t)
	}
	r.judged = r.t
	reason := model.ReasonNoTransition
	switch {
	case req.stepKind.afterGap():
		// A model that still learns does not know all names of the program's states.
		if version.hasState(t.To) || version.model.Leaves(t.To) || !lookup.Judges(version.definition) && version.mode != typesv1.ModelMode_MODEL_MODE_SEALED {
			return r
		}
		reason = model.ReasonUnknownTarget
	case accepted:
		j.tally(version.key, t)
		return r
	case version.definition.GetRollout() != nil && version.table().Joins(t.From, t.To): // the record only tells which way the instance took
		return r
	case req.stepKind == stepMissed:
		reason = model.ReasonMissedStep
	}
	r.judgement = withCauses(version.lookedUp(t, reason), "", 0, req.missing)
	r.verdict = r.judgement.GetVerdict()
	if j.looksUp(version) && !req.stepKind.afterGap() && !version.table().HasState(t.From) {
		r.origin = version.strayedBy(in, j.entry.level)
	}
	return r
}
