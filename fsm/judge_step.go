package fsm

import (
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepJudge has the parts of judgeStep.
type stepJudge struct {
	judge *judge
	rec   *record
	in    *instance
	p     *specState
}

// judgeStep adds a step to the instance of a record, and judges it. It serves new steps and replays alike. If it refuses the step, it
// has not changed the record.
func (s *judge) judgeStep(rec *record, p *specState, t model.Transition, req request) *Error {
	in := rec.live
	j := stepJudge{s, rec, in, p}

	// Is the transition allowed, if need be after the steps that are missing?
	var r ruling
	var crossed missingstep.Crossing
	marked := len(in.missing) > 0 && t.From != ""
	if marked {
		crossed, r = excuser{s, p, rec.key, in}.crossNext(t, &req)
	}
	switch {
	case crossed.Explains(): // crossNext has ruled
	case j.bridgeAllows(t, &req):
		r = j.ruleByBridge(t, req)
	case req.step.jumps(&t):
		r = s.ruleOnJump(p, in, t, req)
	case s.looksUp(p):
		r = s.lookUp(p, in, t, req)
	default:
		var err *Error
		if r, err = s.compareWithModel(p, in, t, req); err != nil {
			return err
		}
	}
	if s.replaying != nil {
		r = excuser{s, p, rec.key, in}.excuseUndecided(r)
	}
	r.time, r.given, r.kind, r.evidence, r.shift = s.entry.now, req.given, req.step, req.evidence, req.shift

	// Has the step come in time?
	if req.is(movable) && req.again == 0 && !req.bridged {
		s.saveIfDue(p, in)
	}
	wait := j.endWait(&r.step, &req)
	req.wentLive = wait.wentLive

	// The instance takes the step.
	seq := j.addStep(&r.step, req.again)
	if marked {
		excuser{s, p, rec.key, in}.pass(seq, t, crossed)
	}
	if req.step == stepResynced && !j.omitsResync() {
		in.editPossible().Resynced = true
	}
	if wait.stillTimedOut {
		in.timedOut = seq
	}

	// Does it keep the rules? Then the wait for the next step begins.
	impossible := j.applyRules(&r.step, &req)
	if req.again == 0 && !j.omitsEventTimes() {
		j.beginWait(&r.step, seq)
	}

	// Count and report.
	if impossible || wait.impossible || req.rare.GetMisdated() {
		s.countImpossible(rec.key, in, seq)
	}
	j.followRun(seq, r.leaves)
	j.countVerdict(seq, &r, &req)
	return nil
}

// endedWait is what a step means for the time that its instance has waited for it.
type endedWait struct {
	// impossible is set if the time of the step cannot be true.
	impossible bool
	// stillTimedOut is set if the step stands for a gap without progress, so that a reported timeout goes on.
	stillTimedOut bool
	// wentLive is that of request.
	wentLive bool
}

// endWait reports or withdraws the transition timeout before a step that is about to be added. A step after a gap gets the times that
// its rows tell.
func (j *stepJudge) endWait(st *step, req *request) endedWait {
	if j.omitsGapTimes() {
		return j.endWaitAsReleased(req)
	}
	var gap *idleGap
	if st.kind.afterGap() {
		j.p.dateByRows(j.in, st, req)
		gap = j.p.idleGapOf(j.in, st)
	}
	return j.endWaitAfter(gap, req)
}

// endWaitAfter is endWait once the gap before the step is known. gap is nil if there is none.
func (j *stepJudge) endWaitAfter(gap *idleGap, req *request) (wait endedWait) {
	timedOut := j.in.timedOut != 0 && j.in.timedOut == j.in.latest()
	wait.stillTimedOut = timedOut && gap != nil && gap.idled
	wait.impossible = j.judge.endIdle(j.p, j.rec.key, j.in, req)
	j.judge.withdrawTimeout(j.p, j.rec, req, gap)
	wait.wentLive = j.in.goLive(req)
	return wait
}

// addStep makes a step the latest one of the instance, and returns its sequence number. again is that of request.
func (j *stepJudge) addStep(st *step, again uint64) (seq uint64) {
	in, seq := j.in, again
	if seq == 0 {
		in.seq++
		seq = in.seq
		in.history.append(*st, historyLimit(j.p.definition))
	} else {
		in.history.set(seq, *st)
	}
	in.state, in.behind = st.t.To, in.seq-seq
	return seq
}

// applyRules gives the rules the latest step, and the past that holds after it. It reports whether the time of the step cannot be true.
func (j *stepJudge) applyRules(st *step, req *request) (impossible bool) {
	in, set := j.in, j.p.ruleSet
	if in.history.ownedFrom == 0 && req.again == 0 { // no reader has the new step yet, so its findings need no copy of the history
		in.history.ownedFrom = in.seq
		defer func() { in.history.ownedFrom = 0 }()
	}
	concernsAll := set.Len() > 0 && (j.hidesActions(st) || j.p.rollout.covers(in, st))
	if concernsAll || set.Concerns(in.rules, st.t.Action, st.t.To) {
		impossible = j.judge.checkRules(j.p, j.rec.key, in, req)
	}
	if req.past != nil {
		state := in.state
		if req.adoption != nil {
			state = req.adoption.past
		}
		j.judge.takePast(j.p, j.rec.key, in, req.past, state)
	}
	return impossible
}

// hidesActions reports whether a step may stand for other actions than its own.
func (j *stepJudge) hidesActions(st *step) bool {
	return j.judge.standsForUnseen(st.kind) || len(j.judge.inDoubt(j.p, st)) > 0
}

// beginWait lets the transition timeout count from the time at which a new step happened.
func (j *stepJudge) beginWait(st *step, seq uint64) {
	if j.in.rules != nil || st.idleSince() != 0 {
		j.judge.beginIdle(j.p, j.in)
		j.judge.backlogs.note(j.in, seq, j.judge.entry.now)
	}
}

// followRun follows the run of the instance through its specification, and reports its violations. leaves is that of ruling.
func (j *stepJudge) followRun(seq uint64, leaves bool) {
	found := j.judge.advanceRun(j.p, j.in, leaves)
	j.judge.forbidByRun(j.p, j.in, seq)
	j.judge.reportViolations(j.p, j.rec.key, j.in, found)
}

// countVerdict counts a step as taken or as a deviation, or lets it await its verdict.
func (j *stepJudge) countVerdict(seq uint64, r *ruling, req *request) {
	p, key, in := j.p, j.rec.key, j.in
	switch in.history.at(seq).verdict {
	case typesv1.Verdict_VERDICT_OK:
		j.judge.noteTaken(p, key, in, seq)
	case typesv1.Verdict_VERDICT_PENDING:
		j.judge.await(p, in, in.ref(key), *r, *req)
	default:
		in.offModel = true
		o := j.judge.occurrenceAt(p, key, in, seq)
		o.t = *r.judged
		j.judge.deviate(p, in, o)
	}
}
