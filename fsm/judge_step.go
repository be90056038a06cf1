package fsm

import (
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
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
