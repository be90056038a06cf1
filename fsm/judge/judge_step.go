package judge

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// JudgeStep adds a step with the transition t to the live instance of a record, and judges it: the transition, the timeout before it, the
// rules, and the run. It counts and reports what it finds. It serves new steps and replays alike, and the step becomes the instance's
// latest one.
//
// A forbidden step is stored, and is no error. JudgeStep refuses only a step that a full model would have to learn, and then has not
// changed the record.
func (j *Judge) JudgeStep(rec *InstanceRecord, version *SpecVersionState, t model.Transition, req StepRequest) *refusal.Error {
	in := rec.Live
	check := judgeStepCall{j, rec, in, version}

	// First judge the transition. If steps of the instance are missing, check whether they would explain it.
	var r transitionVerdict
	var crossed missingstep.Crossing
	hasMissing := len(in.Missing) > 0 && t.From != ""
	if hasMissing {
		crossed, r = FaultExcuser{j, version, rec.Key, in}.judgeAfterMissingSteps(t, &req)
	}
	switch {
	case crossed.Explains(): // missing steps explain the transition, and r has its verdict already
	case check.rolloutAllows(t, &req):
		r = check.judgeByRollout(t, req)
	case req.StepKind.jumps(&t):
		r = j.judgeJump(version, in, t, req)
	case j.LooksUp(version):
		r = j.lookUp(version, in, t, req)
	default:
		var err *refusal.Error
		if r, err = j.compareWithModel(version, in, t, req); err != nil {
			return err
		}
	}
	if j.replaying != nil {
		r = FaultExcuser{j, version, rec.Key, in}.excuseUndecided(r)
		r.keepJudgementOf(req.unmoved, &in.History)
	}
	r.Time, r.StepPayload, r.Kind, r.OrderEvidence, r.RankOffset = j.Entry.Now, req.StepPayload, req.StepKind, req.OrderEvidence, req.rankOffset

	// Save the instance's state for later replays if that is due. Then check whether the step has come within the transition timeout.
	if req.HasFlag(Movable) && req.replayedSeq == 0 && !req.HasImpliedStep {
		j.saveIfDue(version, in)
	}
	wait := check.endWait(&r.Step, &req)
	req.wentLive = wait.wentLive

	// Add the step to the history, which moves the instance to the step's target state.
	seq := check.addStep(&r.Step, req.replayedSeq)
	if hasMissing {
		FaultExcuser{j, version, rec.Key, in}.applyCrossing(seq, t, version, crossed)
		FaultExcuser{j, version, rec.Key, in}.suspectEarlierSteps(seq)
	}
	FaultExcuser{j, version, rec.Key, in}.doubtGuessedBeginning(seq)
	FaultExcuser{j, version, rec.Key, in}.doubtSupposedBeginning(seq)
	if req.StepKind == StepResynced && !check.omitsResync() {
		in.EditPossible().Resynced = true
	}
	if wait.stillTimedOut {
		in.TimedOut = seq
	}

	// Check the step against the rules. Then start the transition timeout for the next step.
	impossible := check.applyRules(&r.Step, &req)
	if req.replayedSeq == 0 && !check.omitsEventTimes() {
		check.beginWait(&r.Step, seq)
	}

	// Count and report an event time that cannot be true, violations by the instance's run, and the verdict on the transition.
	isMisdated := req.Extra.GetMisdated() || j.replacesTime(version, in, &r.Step)
	if impossible || wait.impossible || isMisdated {
		j.countImpossibleTime(rec.Key, in, seq)
	}
	check.followRun(seq, r.needsRun)
	check.countVerdict(seq, &r, &req)
	return nil
}

// judgeStepCall holds the arguments of one call of JudgeStep, which adds a step to an instance and judges it. Its methods are the stages of
// that call. The field in is the live instance of rec.
type judgeStepCall struct {
	judge   *Judge
	rec     *InstanceRecord
	in      *Instance
	version *SpecVersionState
}

// transitionVerdict is what the judge decides about the transition of a step, before it stores the step and applies the rules.
type transitionVerdict struct {
	// Step has the transition and the verdict. If the step deviates, and need not await its verdict by a learned model, it also has the
	// reason (Judgement) and any earlier step that explains the deviation (Origin).
	Step
	// judged is the transition that the verdict is about, usually the step's own. But a step must also be allowed in the state right after
	// the earlier step that it names as its cause. If it is not, the field cause has the sequence number of that earlier step, and judged
	// begins in the state after it. Otherwise cause is 0.
	judged *model.Transition
	cause  uint64
	// needsRun is set if the judge must follow the instance's run through the specification from this step on.
	needsRun bool
}

// keepJudgementOf gives a replayed step the judgement and the origin with which it is stored, if it deviates for the same reason.
// They have the grade and the acceptances of their own time. stored may be nil, and h is the history of the replay.
func (r *transitionVerdict) keepJudgementOf(stored *Step, h *StepHistory) {
	if stored == nil || r.Judgement == nil {
		return
	}
	was, is := stored.Judgement, r.Judgement
	hasSameCause := was.GetCauseSeq() == is.CauseSeq && was.GetCauseState() == is.CauseState
	if hasSameCause && was.GetReason() == is.Reason {
		r.Verdict, r.Judgement = stored.Verdict, was
	}
	if r.Origin != nil && h.stillHas(stored.Origin) {
		r.Origin = stored.Origin
	}
}

// stillHas reports whether the step that an origin names has the same transition as it had, and deviates if it did. o may be nil.
func (h *StepHistory) stillHas(o *typesv1.Origin) bool {
	if o == nil || !h.Has(o.Seq) {
		return false
	}
	st := h.At(o.Seq)
	return *st.T == machine.TransitionOf(o.Transition) && (st.Verdict != typesv1.Verdict_VERDICT_OK || !o.Deviates)
}

// timeoutCheckResult is the result of checking a step against the transition timeout that ran before it.
type timeoutCheckResult struct {
	// impossible is set if the event time of the step cannot be true.
	impossible bool
	// stillTimedOut is set if the instance had timed out, and the step is a resync which shows that nothing in its gap can have restarted
	// the timeout. The instance then stays timed out.
	stillTimedOut bool
	// wentLive is set if the step has moved its instance from an event clock to the cluster's clock.
	wentLive bool
}

// endWait checks the step st, which is about to be added, against the transition timeout after the previous step. It reports that timeout
// if st is too late, and withdraws a reported one if st was in time. An adoption or a resync first gets the times that the instance's
// database rows tell.
func (c *judgeStepCall) endWait(st *Step, req *StepRequest) timeoutCheckResult {
	if c.omitsGapTimes() {
		return c.legacyEndWait(req)
	}
	var gap *gapTimeoutEffect
	if st.Kind.afterGap() {
		c.version.dateByRows(c.in, st, req)
		gap = c.version.gapProgressOf(c.in, st)
	}
	return c.endWaitAfter(gap, req)
}

// endWaitAfter reports the transition timeout if the step req comes too late, and withdraws a reported one if the step was in time. It also
// moves the instance from an event clock to the cluster's clock if the step shows that it goes on in a running system. For an adoption or a
// resync, the parameter gap says whether and by when the unseen steps have made progress. Otherwise it is nil.
func (c *judgeStepCall) endWaitAfter(gap *gapTimeoutEffect, req *StepRequest) (wait timeoutCheckResult) {
	timedOut := c.in.TimedOut != 0 && c.in.TimedOut == c.in.Latest()
	wait.stillTimedOut = timedOut && gap != nil && gap.noProgress
	wait.impossible = c.judge.endTimeout(c.version, c.rec.Key, c.in, req)
	c.judge.withdrawTimeout(c.version, c.rec, req, gap)
	wait.wentLive = c.in.goLive(req)
	return wait
}

// addStep makes a step the latest one of the instance, and returns its sequence number. replayedSeq is 0 for a new step, which is appended.
// In a replay it is the number that the step has already.
func (c *judgeStepCall) addStep(st *Step, replayedSeq uint64) (seq uint64) {
	in, seq := c.in, replayedSeq
	if seq == 0 {
		in.Seq++
		seq = in.Seq
		in.History.Append(*st, HistoryLimit(c.version.Definition))
	} else {
		in.History.Set(seq, *st)
	}
	in.State, in.Behind = st.T.To, in.Seq-seq
	return seq
}

// HistoryLimit returns how many steps the history of an instance keeps under a specification.
func HistoryLimit(s *typesv1.Specification) int {
	if n := s.GetHistoryLimit(); n > 0 {
		return int(n)
	}
	return spec.DefaultHistoryLimit
}

// applyRules applies the rules to the instance's latest step st, and then to the backfill of its request, if there is one. The result
// impossible is set if the event time of the step cannot be true.
func (c *judgeStepCall) applyRules(st *Step, req *StepRequest) (impossible bool) {
	in, set := c.in, c.version.RuleSet
	if in.History.ownedFrom == 0 && req.replayedSeq == 0 { // no reader sees the new step yet, so add its findings in place
		in.History.ownedFrom = in.Seq
		defer func() { in.History.ownedFrom = 0 }()
	}
	concernsAll := set.Len() > 0 && (c.hidesActions(st) || c.version.Rollout.covers(in, st))
	if concernsAll || set.Concerns(in.Rules, st.T.Action, st.T.To) {
		impossible = c.judge.checkRules(c.version, c.rec.Key, in, req)
	}
	if req.Backfill != nil {
		state := in.State
		if req.Adoption != nil {
			state = req.Adoption.backfillState
		}
		c.judge.ApplyBackfill(c.version, c.rec.Key, in, req.Backfill, state)
	}
	return impossible
}

// hidesActions reports whether the step st may stand for other actions than its own, as a resync does, or a step whose action Spex had to
// pick among several. Any rule may then concern it.
func (c *judgeStepCall) hidesActions(st *Step) bool {
	return c.judge.standsForUnseen(st.Kind) || len(c.judge.ambiguousActions(c.version, st)) > 0
}

// beginWait starts the transition timeout after the new step seq, from the time at which the step happened. It also records whether the
// step was long on its way, since deadlines wait while a sender catches up (Judge.Backlogs).
func (c *judgeStepCall) beginWait(st *Step, seq uint64) {
	if c.in.Rules != nil || st.timeoutStart() != 0 {
		c.judge.BeginTimeout(c.version, c.in)
		c.judge.Backlogs.Observe(c.in, seq, c.judge.Entry.Now)
	}
}

// followRun follows the instance through its specification by the step seq. It makes the step forbidden if the run up to it violates the
// specification, and reports new violations. If the run is not followed yet, needsRun says whether to begin now.
func (c *judgeStepCall) followRun(seq uint64, needsRun bool) {
	found := c.judge.advanceRun(c.version, c.in, needsRun)
	c.judge.ForbidByRun(c.version, c.in, seq)
	c.judge.reportViolations(c.version, c.rec.Key, c.in, found)
}

// countVerdict counts the step seq as allowed or as a deviation. If a learned model lacks the step, it leaves the step for the shard's
// leader to judge instead.
func (c *judgeStepCall) countVerdict(seq uint64, r *transitionVerdict, req *StepRequest) {
	version, key, in := c.version, c.rec.Key, c.in
	switch in.History.At(seq).Verdict {
	case typesv1.Verdict_VERDICT_OK:
		c.judge.CountAllowed(version, key, in, seq)
	case typesv1.Verdict_VERDICT_PENDING:
		c.judge.awaitVerdict(version, in, in.Ref(key), *r, *req)
	default:
		in.OffModel = true
		o := c.judge.DeviatingStepAt(version, key, in, seq)
		o.T = *r.judged
		c.judge.CountAndReportDeviation(version, in, o)
	}
}

// rolloutAllows reports whether the step req is allowed by the version of the preceding rollout, which has both the old and the new
// transitions. It is false unless that version applies to the step, as when the step happened during the rollout.
func (c *judgeStepCall) rolloutAllows(t model.Transition, req *StepRequest) bool {
	stepVersion := c.judge.VersionForRequest(c.version, c.in, req)
	switch {
	case stepVersion == c.version:
		return false
	case req.StepKind.jumps(&t):
		return c.judge.judgeJump(stepVersion, c.in, t, *req).Verdict == typesv1.Verdict_VERDICT_OK
	}
	return stepVersion.allowsByName(t) && c.judge.forbiddenAfterCause(stepVersion, c.in, t, req.Cause) == nil
}

// judgeByRollout returns the verdict on a step that is allowed by the version of the preceding rollout, which has both the old and the new
// transitions. The step counts as a use of its transition only if the instance's own version has that transition too.
func (c *judgeStepCall) judgeByRollout(t model.Transition, req StepRequest) transitionVerdict {
	if !req.StepKind.jumps(&t) && c.version.allowsByName(t) {
		req.Cause = 0
		return c.judge.lookUp(c.version, c.in, t, req)
	}
	return transitionVerdict{Step: Step{T: &t, Verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
}

// LooksUp reports whether the steps of a version are judged by looking up their states and actions in the specification, by name.
// Otherwise, and always below feature.Lookup, they are compared with a learned model.
func (j *Judge) LooksUp(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.Lookup && lookup.Judges(version.Definition)
}

// lookUp judges the transition t by looking up its states and its action in the specification, by name. The version's model only adds the
// transitions that people have accepted, and an allowed step has the conformance "new" if the model lacks it and cannot learn it.
func (j *Judge) lookUp(version *SpecVersionState, inst *Instance, t model.Transition, req StepRequest) transitionVerdict {
	r := transitionVerdict{Step: Step{T: req.findInModel(version, t), Verdict: typesv1.Verdict_VERDICT_OK}}
	reason := ""
	if r.T != nil {
		j.Tally(version.Key, *r.T)
	} else {
		var path []model.Transition
		r.T = new(t)
		if path, reason = version.Table().Find(t); reason == "" && !j.countPath(version, path) {
			reason = model.ReasonAllowed
		}
	}
	r.judged = r.T
	if reason == "" || reason == model.ReasonAllowed {
		if led := j.forbiddenAfterCause(version, inst, t, req.Cause); led != nil {
			r.judged, r.cause, reason = led, req.Cause, model.ReasonActionNotEnabled
		}
	}
	if reason == "" {
		return r
	}
	r.Judgement = WithCauses(version.lookupJudgement(*r.judged, reason), r.judged.From, r.cause, req.MissingCauses)
	r.Verdict, r.needsRun = r.Judgement.GetVerdict(), reason != model.ReasonAllowed
	if !version.Table().HasState(r.judged.From) {
		r.Origin = version.originOfUnknownState(inst, j.Entry.Level)
	}
	return r
}

// countPath counts one use of each transition in path, the transitions of the specification that one allowed step stands for, and learns
// those that the model lacks. If path is empty, or the model lacks one that it cannot learn, countPath does nothing and returns false.
func (j *Judge) countPath(version *SpecVersionState, path []model.Transition) bool {
	learns := version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING && !version.ModelIsFull()
	if len(path) == 0 || slices.ContainsFunc(path, func(t model.Transition) bool {
		return version.findTransition(t) == nil && !(learns && version.Specifies(t))
	}) {
		return false
	}
	for _, t := range path {
		if version.findTransition(t) == nil && j.replaying == nil {
			j.Learn(version.Key, t)
		}
		j.Tally(version.Key, t)
	}
	return true
}

// compareWithModel judges a transition by a learned model: the model has the transition or learns it, or else the step awaits a verdict
// from the shard's leader. It refuses a step that a model at its size limit would have to learn, unless the request has passed that check
// before (req.Admitted).
func (j *Judge) compareWithModel(version *SpecVersionState, inst *Instance, t model.Transition, req StepRequest) (transitionVerdict, *refusal.Error) {
	cause := req.Cause
	r := transitionVerdict{Step: Step{T: version.findTransition(t), Verdict: typesv1.Verdict_VERDICT_OK}, needsRun: j.learnsForbidden(version, t)}
	if r.T == nil && version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		if err := j.CheckModelLimit(version, t, req.StepKind); err != nil && !req.Admitted {
			return r, err
		}
		r.T = j.Learn(version.Key, t)
	}
	known := r.T != nil
	if known {
		j.Tally(version.Key, *r.T)
	} else {
		r.T, r.Verdict, r.needsRun = new(t), typesv1.Verdict_VERDICT_PENDING, version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED
	}
	r.judged = r.T
	if cause != 0 && version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED && (known || version.Specifies(t)) {
		if led := j.forbiddenAfterCause(version, inst, t, cause); led != nil {
			r.judged, r.cause, r.Verdict = led, cause, typesv1.Verdict_VERDICT_PENDING
		}
	}
	return r, nil
}

// CheckModelLimit returns an error if a learning model would have to learn the transition t, but has reached its size limit.
func (j *Judge) CheckModelLimit(version *SpecVersionState, t model.Transition, kind StepKind) *refusal.Error {
	if version.Mode != typesv1.ModelMode_MODEL_MODE_LEARNING || !version.ModelIsFull() || j.LooksUp(version) ||
		kind.jumps(&t) || version.findTransition(t) != nil {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_MODEL_LIMIT,
		"the model of %q has reached %d transitions and cannot learn more: its states probably carry data, such as an id or a count",
		version.Key.Name, spec.MaxModelTransitions)
}

// judgeJump judges a step that stands for no known action: an adoption, a resync, an implied step, or one whose action could not be
// inferred. An adoption or a resync only has to lead to a known state. The others deviate, unless a person has accepted the transition, or
// it only tells in which of several possible states the instance is during a rollout. Even with a learned model the verdict is there at
// once, without the shard's leader.
func (j *Judge) judgeJump(version *SpecVersionState, in *Instance, t model.Transition, req StepRequest) transitionVerdict {
	r := transitionVerdict{Step: Step{T: req.findInModel(version, t), Verdict: typesv1.Verdict_VERDICT_OK}}
	accepted := r.T != nil
	if !accepted {
		r.T = new(t)
	}
	r.judged = r.T
	reason := model.ReasonNoTransition
	switch {
	case req.StepKind.afterGap():
		// Any state is fine while a learned model is not sealed, since it does not know all names of the program's states yet.
		if version.HasState(t.To) || version.Model.Leaves(t.To) || !lookup.Judges(version.Definition) && version.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
			return r
		}
		reason = model.ReasonUnknownTarget
	case accepted:
		j.Tally(version.Key, t)
		return r
	case version.Definition.GetRollout() != nil && version.Table().Joins(t.From, t.To): // from "paid | review" to "paid", for example
		return r
	case req.StepKind == StepImplied:
		reason = model.ReasonMissedStep
	}
	r.Judgement = WithCauses(version.lookupJudgement(t, reason), "", 0, req.MissingCauses)
	r.Verdict = r.Judgement.GetVerdict()
	if j.LooksUp(version) && !req.StepKind.afterGap() && !version.Table().HasState(t.From) {
		r.Origin = version.originOfUnknownState(in, j.Entry.Level)
	}
	return r
}

// TargetFrom returns the state to which an action leads from the state from, for a request that names no target. If no target is known, the
// instance keeps its state. It returns an error if the sender has to name the target: either there are several, or a learned model has not
// yet seen what the program calls that state.
func (j *Judge) TargetFrom(version *SpecVersionState, key machine.Key, from, action string) (string, *refusal.Error) {
	switch to := j.targets(version, from, action); {
	case len(to) == 1:
		return to[0], nil
	case len(to) > 1:
		return "", refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the action %q leads from the state %q of %q to several states: name the one that the instance is in now, %s",
			action, from, key.ID, wording.List(to, "or"))
	case j.Entry.Level >= feature.Lookup && !j.LooksUp(version) && version.specMayChangeState(from, action):
		return "", refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the model has not seen where the action %q leads from the state %q of %q: name the state that the instance is in now", action, from, key.ID)
	}
	return from, nil
}

// targets lists the states to which an action may lead from a state, by the specification or else by the model. If neither allows the
// action there, the instance moves on if it may have skipped steps, and else keeps its state (lookup.Table.ForbiddenTarget).
func (j *Judge) targets(version *SpecVersionState, from, action string) []string {
	if j.Entry.Level < feature.Lookup {
		to, _ := version.transitionMap().Leads(from, action)
		return to
	}
	table := version.Table()
	specified := table.Targets(from, action)
	if len(specified) > 1 && version.Definition.GetRollout() != nil {
		return table.Joined(specified)
	}
	if len(specified) > 0 && j.LooksUp(version) {
		return specified
	}
	seen := version.seenTargets(from, action)
	ownNames := len(seen) > 0 && !slices.ContainsFunc(seen, func(to string) bool {
		return table.HasState(to) || version.Accepted.Has(model.Transition{From: from, Action: action, To: to})
	})
	switch {
	case len(specified) > 0 && !ownNames:
		return specified
	case len(seen) > 0:
		return seen
	}
	guess, ok := version.usualTransition(from, action)
	switch {
	case !ok:
		return nil
	case j.Entry.Level < feature.OnlyAhead:
		return []string{table.Unmoved(guess)}
	}
	return []string{table.ForbiddenTarget(guess)}
}

// usualTransition returns the transition from a state to where an action leads from other states. ok is false unless that is one state.
func (sv *SpecVersionState) usualTransition(from, action string) (t model.Transition, ok bool) {
	to, _ := sv.transitionMap().Leads(from, action)
	if len(to) != 1 {
		return t, false
	}
	return model.Transition{From: from, Action: action, To: to[0]}, true
}

// wouldMove reports whether a version allows the action of t, which has kept its state because another version forbids it.
func (j *Judge) wouldMove(version *SpecVersionState, t model.Transition) bool {
	return j.Entry.Level >= feature.OnlyAhead && t.From == t.To && version.Table().Enables(t.From, t.Action)
}

// A step can name its causes: the steps that it follows from. Such a step must be allowed twice: in the current
// state of the instance, and in the state to which its cause had led. The second check does not depend on the
// order in which the steps arrive. For example, a program ships because it saw the order, and does not wait for
// the payment. It ships too early, even if the payment happens to arrive first.

// forbiddenAfterCause checks a step against the earlier step that it names as its cause, whose sequence number is the parameter cause. The
// action of t, which the instance's current state allows, must also be allowed in the state right after that earlier step. If it is not,
// the result is the transition that the step would have taken from there. The result is nil if it is allowed, if cause is 0, or if the
// history no longer has that step.
func (j *Judge) forbiddenAfterCause(version *SpecVersionState, inst *Instance, t model.Transition, cause uint64) *model.Transition {
	if cause == 0 || cause == inst.Latest() || !inst.History.Has(cause) {
		return nil
	}
	state := inst.History.At(cause).T.To
	if cause <= inst.Migrated && !version.HasState(state) {
		return nil
	}
	if _, allowed := version.transitionMap().Leads(state, t.Action); allowed || version.Model.LeavesBy(state, t.Action) {
		return nil
	}
	// Do not blame this step if the specification lacks the state after its cause: that fault was reported with the cause. Nor if the
	// specification allows the action there, or the step is internal and keeps its state.
	if j.LooksUp(version) && (!version.Table().HasState(state) || version.Table().Enables(state, t.Action) || t.Action == spec.Internal && t.From == t.To) {
		return nil
	}
	return new(version.transitionFrom(state, t))
}

// WithCauses returns a judgement to which it has added facts about the causes of its step, the earlier steps that the step says it follows
// from. If the parameter cause is not 0, it is the sequence number of such a step, and state is the state after it, in which the step was
// judged. missing has the request ids of causes that never arrived. WithCauses does not change the given judgement.
func WithCauses(judgement *typesv1.Judgement, state string, cause uint64, missing []string) *typesv1.Judgement {
	if cause != 0 || len(missing) > 0 {
		judgement = proto.CloneOf(judgement)
		judgement.MissingCauses = missing
	}
	if cause != 0 {
		judgement.CauseState, judgement.CauseSeq = state, cause
	}
	return judgement
}

// judgedTransition returns the transition that a judgement is about. That is t, unless the step was judged in the state right after the
// earlier step that it names as its cause: then the result begins in that state.
func judgedTransition(t model.Transition, judgement *typesv1.Judgement) model.Transition {
	if judgement.GetCauseSeq() != 0 {
		t.From = judgement.GetCauseState()
	}
	return t
}
