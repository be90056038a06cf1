package judge

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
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

	// Is the transition allowed, if need be after the steps that are missing?
	var r transitionVerdict
	var crossed missingstep.Crossing
	hasMissing := len(in.Missing) > 0 && t.From != ""
	if hasMissing {
		crossed, r = FaultExcuser{j, version, rec.Key, in}.judgeAfterMissingSteps(t, &req)
	}
	switch {
	case crossed.Explains(): // missing steps explain the step, and judgeAfterMissingSteps has set r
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
	}
	r.Time, r.StepInput, r.Kind, r.OrderEvidence, r.RankOffset = j.Entry.Now, req.StepInput, req.StepKind, req.OrderEvidence, req.rankOffset

	// Has the step come in time?
	if req.HasFlag(Movable) && req.replayedSeq == 0 && !req.HasImpliedStep {
		j.saveIfDue(version, in)
	}
	wait := check.endWait(&r.Step, &req)
	req.wentLive = wait.wentLive

	// The instance takes the step.
	seq := check.addStep(&r.Step, req.replayedSeq)
	if hasMissing {
		FaultExcuser{j, version, rec.Key, in}.applyCrossing(seq, t, crossed)
	}
	if req.StepKind == StepResynced && !check.omitsResync() {
		in.EditPossible().Resynced = true
	}
	if wait.stillTimedOut {
		in.TimedOut = seq
	}

	// Does it keep the rules? Then the wait for the next step begins.
	impossible := check.applyRules(&r.Step, &req)
	if req.replayedSeq == 0 && !check.omitsEventTimes() {
		check.beginWait(&r.Step, seq)
	}

	// Count and report.
	if impossible || wait.impossible || req.Extra.GetMisdated() {
		j.countImpossibleTime(rec.Key, in, seq)
	}
	check.followRun(seq, r.needsRun)
	check.countVerdict(seq, &r, &req)
	return nil
}

// judgeStepCall holds the arguments of one call of JudgeStep. Its methods are the stages of that call. in is the live instance of rec.
type judgeStepCall struct {
	judge   *Judge
	rec     *InstanceRecord
	in      *Instance
	version *SpecVersionState
}

// transitionVerdict is what the judge decides about the transition of a step, before it stores the step and applies the rules.
type transitionVerdict struct {
	// Step has the transition and the verdict. For a deviation that awaits no verdict, it also has the judgement and the origin.
	Step
	// judged is the transition that the verdict is about. It is the step's own, unless cause is not 0: then it begins in the state to which
	// the step with that sequence number had led (see forbiddenAfterCause).
	judged *model.Transition
	cause  uint64
	// needsRun is set if the judge must follow the instance's run through the specification from this step on.
	needsRun bool
}

// timeoutCheckResult is the result of checking a step against the transition timeout that ran before it.
type timeoutCheckResult struct {
	// impossible is set if the event time of the step cannot be true.
	impossible bool
	// stillTimedOut is set if the step is a resync after a gap without progress, so that a reported timeout goes on.
	stillTimedOut bool
	// wentLive is set if the step has moved its instance from an event clock to the cluster's clock.
	wentLive bool
}

// endWait ends the wait for the step st, which is about to be added. It reports the transition timeout if the step is too late, and
// withdraws a reported one if the step was in time. An adoption or a resync first gets the times that its rows tell.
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

// endWaitAfter reports or withdraws the transition timeout before a requested step, and takes the instance off its event clock if the step
// calls for that. gap says what progress the instance made in the gap before the step, and is nil if there is no gap.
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

// applyRules applies the rules to the latest step, and then to the backfill of its request, if there is one. impossible is set if the event
// time of the step cannot be true.
func (c *judgeStepCall) applyRules(st *Step, req *StepRequest) (impossible bool) {
	in, set := c.in, c.version.RuleSet
	if in.History.ownedFrom == 0 && req.replayedSeq == 0 { // no reader has the new step yet, so its findings need no copy of the history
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

// hidesActions reports whether a step may stand for other actions than its own, so that any rule may concern it.
func (c *judgeStepCall) hidesActions(st *Step) bool {
	return c.judge.standsForUnseen(st.Kind) || len(c.judge.ambiguousActions(c.version, st)) > 0
}

// beginWait lets the transition timeout count from the time at which the new step seq happened, and tells the backlog tracker of the step.
func (c *judgeStepCall) beginWait(st *Step, seq uint64) {
	if c.in.Rules != nil || st.timeoutStart() != 0 {
		c.judge.BeginTimeout(c.version, c.in)
		c.judge.Backlogs.Observe(c.in, seq, c.judge.Entry.Now)
	}
}

// followRun moves the run of the instance past the step seq, makes the step forbidden if the run proves that, and reports new violations.
// If the run is not followed yet, needsRun says whether to begin now.
func (c *judgeStepCall) followRun(seq uint64, needsRun bool) {
	found := c.judge.advanceRun(c.version, c.in, needsRun)
	c.judge.ForbidByRun(c.version, c.in, seq)
	c.judge.reportViolations(c.version, c.rec.Key, c.in, found)
}

// countVerdict counts the step seq as allowed or as a deviation, or lets it await its verdict.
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

// rolloutAllows reports whether the next step falls under the rollout version before the instance's own version, and that rollout version
// allows its transition.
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

// judgeByRollout returns the verdict on a step that the rollout version allows. The step is counted for its transition only if the
// instance's own version has that transition too.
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

// lookUp judges a transition by the names in the specification. The model only adds the transitions that people have decided on, and tells
// whether an allowed step is new.
func (j *Judge) lookUp(version *SpecVersionState, inst *Instance, t model.Transition, req StepRequest) transitionVerdict {
	r := transitionVerdict{Step: Step{T: version.findTransition(t), Verdict: typesv1.Verdict_VERDICT_OK}}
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

// countPath tallies the transitions of the specification that an allowed step stands for, and learns those that the model lacks. If path is
// empty, or the model lacks one that it cannot learn, countPath does nothing and returns false.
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

// compareWithModel judges a transition by a learned model: the model has the transition or learns it, or else the step awaits a verdict. It
// refuses a step that a full model would have to learn, unless the request is admitted.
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
	if version.Mode != typesv1.ModelMode_MODEL_MODE_LEARNING || !version.ModelIsFull() || j.LooksUp(version) || kind.jumps(&t) || version.findTransition(t) != nil {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_MODEL_LIMIT,
		"the model of %q has reached %d transitions and cannot learn more: its states probably carry data, such as an id or a count", version.Key.Name, spec.MaxModelTransitions)
}

// judgeJump judges a step that has no action of the program (StepKind.jumps). An adoption or a resync only has to lead to a known state.
// Any other such step deviates, unless a person has accepted it or it only narrows a state of a rollout. The leader need not compare the
// model with the specification, so the verdict is there at once.
func (j *Judge) judgeJump(version *SpecVersionState, in *Instance, t model.Transition, req StepRequest) transitionVerdict {
	r := transitionVerdict{Step: Step{T: version.findTransition(t), Verdict: typesv1.Verdict_VERDICT_OK}}
	accepted := r.T != nil
	if !accepted {
		r.T = new(t)
	}
	r.judged = r.T
	reason := model.ReasonNoTransition
	switch {
	case req.StepKind.afterGap():
		// A model that still learns does not know all names of the program's states.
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

// TargetFrom returns the state to which an action leads from a state, for a request that names no target. If no target is known, the
// instance keeps its state. It returns an error if the sender has to name the target: there are several, or only the program knows its
// name.
func (j *Judge) TargetFrom(version *SpecVersionState, key machine.Key, from, action string) (string, *refusal.Error) {
	switch to := j.targets(version, from, action); {
	case len(to) == 1:
		return to[0], nil
	case len(to) > 1:
		return "", refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the action %q leads from the state %q of %q to several states: name the one that the instance is in now, %s", action, from, key.ID, wording.List(to, "or"))
	case j.Entry.Level >= feature.Lookup && !j.LooksUp(version) && version.specMayChangeState(from, action):
		return "", refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the model has not seen where the action %q leads from the state %q of %q: name the state that the instance is in now", action, from, key.ID)
	}
	return from, nil
}

// targets lists the states that an action may lead to: by the specification, by the model, or for a forbidden action,
// by where it leads from other states.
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
	if to, _ := version.transitionMap().Leads(from, action); len(to) == 1 {
		return []string{table.Unmoved(model.Transition{From: from, Action: action, To: to[0]})}
	}
	return nil
}

// A step can name its causes: the steps that it follows from. Such a step must be allowed twice: in the current
// state of the instance, and in the state to which its cause had led. The second check does not depend on the
// order in which the steps arrive. For example, a program ships because it saw the order, and does not wait for
// the payment. It ships too early, even if the payment happens to arrive first.

// forbiddenAfterCause checks whether the action of t, which the instance's current state allows, is also allowed in the earlier state to
// which the step cause had led. If not, it returns the transition that the step would have taken from there, and otherwise nil. It also
// returns nil if cause is 0, or the history no longer has that step.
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
	// A state that the specification lacks was reported with the cause, and says nothing about this step.
	if j.LooksUp(version) && (!version.Table().HasState(state) || version.Table().Enables(state, t.Action) || t.Action == spec.Internal && t.From == t.To) {
		return nil
	}
	return new(version.transitionFrom(state, t))
}

// WithCauses returns a judgement that also tells about the causes of its step. Unless cause is 0, it adds that sequence number and the
// state after the cause, in which the step was judged. missing has the request ids for which the step waited in vain. WithCauses does not
// change its argument.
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

// judgedTransition returns the transition that a judgement is about: t, but from the state after its cause if it was judged there.
func judgedTransition(t model.Transition, judgement *typesv1.Judgement) model.Transition {
	if judgement.GetCauseSeq() != 0 {
		t.From = judgement.GetCauseState()
	}
	return t
}
