package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replay has the judge go through the steps of a copy of an instance in some order. The judge counts and reports nothing then.

// unranked is the shift of a step that the replay has not come to.
const unranked = math.MaxInt16

// historyRequest is a request in a history.
type historyRequest struct {
	// seq is its step, and bridge the step that Spex has put before that; 0 if there is none.
	seq, impliedSeq uint64
}

// requestsAfter returns the requests whose steps come after a saved state, in the order of their places.
func (in *instance) requestsAfter(base *statev1.SavedState, level uint32) []historyRequest {
	events := make([]historyRequest, in.seq-base.Seq)
	for seq := range in.stepsAfter(base) {
		events[in.history.rank(seq)-base.Seq-1].seq = seq
	}
	var implied uint64
	list := events[:0]
	for _, e := range events {
		if in.history.at(e.seq).belongsToNext(level) {
			implied = e.seq
			continue
		}
		list = append(list, historyRequest{e.seq, implied})
		implied = 0
	}
	return list
}

// replayResult is an instance after its steps were judged again, with what the judge would have counted.
type replayResult struct {
	rec      *instanceRecord
	requests []historyRequest
	// refused is set if the step of the event stuck cannot be derived at its place. The replay has ended there.
	refused *Error
	stuck   uint64

	findings []replayFinding
	// passed has an element for each step that has fulfilled rules, as in rules.Result.
	passed []uint64
	signs  rules.AmountSigns
	// impossible has the steps whose times cannot be true.
	impossible []uint64

	// judging is the step of the event that is being judged.
	judging uint64
	// probes is set if only the faults of the replay matter.
	probes bool
}

// replayFinding is a finding of a replay.
type replayFinding struct {
	*typesv1.Finding
	faultKey
	// silent is set for a finding that is counted, but not reported.
	silent bool
}

// faultKey tells the findings and the forbidden steps of an instance apart.
type faultKey struct {
	seq       uint64
	kind      typesv1.ReportKind
	rule, key string
}

func faultOf(f *typesv1.Finding) faultKey {
	return faultKey{f.Seq, f.Kind, f.Rule, strings.Join(f.Key, "\x00")}
}

// isOfDeadline reports whether a fault is a missed deadline or a timeout.
func (f faultKey) isOfDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// net returns how often a replay has found something, less its withdrawals.
func (r *replayResult) net(what faultKey, silent bool) (n int) {
	for _, f := range r.findings {
		if f.faultKey != what || f.silent != silent {
			continue
		}
		if f.Withdrawn {
			n--
		} else {
			n++
		}
	}
	return n
}

// faults returns all that a replay holds against its instance.
func (r *replayResult) faults(version *specVersionState, level uint32) (list []faultKey) {
	h := &r.rec.live.history
	for _, e := range r.requests {
		list = append(list, version.faultsAt(h, e)...)
	}
	for _, f := range r.findings {
		metLater := level >= feature.Reconsider && f.Deadline != nil && r.net(f.faultKey, f.silent) <= 0
		if f.Kind != rules.Unchecked && !f.Withdrawn && !metLater {
			list = append(list, f.faultKey)
		}
	}
	return list
}

// faultsAt returns the faults of an event that are no findings of rules.
func (sv *specVersionState) faultsAt(h *stepHistory, e historyRequest) (list []faultKey) {
	if sv.forbidsEvent(h, e) {
		list = append(list, faultKey{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.at(e.seq).missedTransitionTimeout() {
		list = append(list, timeoutFault(e.seq))
	}
	return list
}

// forbidsEvent reports whether the step of an event is forbidden, or its bridge.
func (sv *specVersionState) forbidsEvent(h *stepHistory, e historyRequest) bool {
	return sv.forbids(h.at(e.seq)) || e.impliedSeq != 0 && sv.forbids(h.at(e.impliedSeq))
}

// forbids reports whether the transition of a step is forbidden.
func (sv *specVersionState) forbids(st *step) bool {
	return st.verdict != typesv1.Verdict_VERDICT_OK && sv.conformanceAlone(st) == conformance.Forbidden
}

// atFault reports whether a step is forbidden, or has broken a rule.
func (sv *specVersionState) atFault(st *step) bool { return sv.forbids(st) || st.broken() }

// afterForbidden reports whether the request of a step has also stored the step before it, which is forbidden.
func (sv *specVersionState) afterForbidden(h *stepHistory, seq uint64, level uint32) bool {
	before := h.before(seq)
	return h.has(before) && h.at(before).belongsToNext(level) && sv.forbids(h.at(before))
}

// missedTransitionTimeout reports whether the transition timeout has passed after a step. Package rules has the other timeouts.
func (st *step) missedTransitionTimeout() bool {
	return st.timedOut && !slices.ContainsFunc(st.findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn })
}

// A replayer judges the events of an instance again, one at a time. It changes neither the instance nor the record of its identifier.
// The caller still has to let those deadlines pass that the timers have reported.
type replayer struct {
	*replayResult
	judge   *judge
	version *specVersionState
	in      *instance
	replayProgress
	// oftenLate is set if several of the steps have come late.
	oftenLate bool
}

// replayProgress is how far a replay has come.
type replayProgress struct {
	// rank is that of the last step, and highest the highest sequence number so far.
	rank, highest uint64
	// latest is the latest time so far. complete is set unless a step so far lacks a cause.
	latest   int64
	complete bool
}

// newReplayer returns a replayer that has a copy of an instance in a saved state.
func newReplayer(s *judge, rec *instanceRecord, version *specVersionState, from *instance, base *statev1.SavedState, events []historyRequest) *replayer {
	scratch, in := newInstance()
	scratch.key, scratch.spec, scratch.earlier = rec.key, rec.spec, rec.earlier
	*in = *from
	x := &replayer{replayResult: &replayResult{rec: scratch, requests: events}, judge: s, version: version, in: in}
	if s.entry.level < feature.Overlap {
		x.replayProgress = in.legacyProgressAt(base)
	} else {
		x.replayProgress = in.progressAt(base)
	}
	in.history.own(firstSeqAfter(base))
	late := 0
	for seq := range from.stepsAfter(base) {
		st := in.history.at(seq)
		st.rankOffset = unranked
		if st.hasFlag(arrivedLate) {
			late++
		}
	}
	x.oftenLate = late > 1
	in.resetTo(version, base)
	if in.history.has(base.LastSeq) && in.history.at(base.LastSeq).missedTransitionTimeout() {
		in.timedOut = base.LastSeq
	}
	return x
}

// progressAt returns that of a saved state. It looks back to a step that has the latest time so far.
func (in *instance) progressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highest: base.Seq, latest: math.MinInt64, complete: true}, &in.history
	for seq, n := base.LastSeq, 0; h.has(seq) && n < MaxReplayed; seq, n = h.before(seq), n+1 {
		st := h.at(seq)
		if seq > 1 && (st.happened() != 0 || st.hasFlag(movable)) { // as in stepsOvertakenBy
			at.latest = max(at.latest, st.timelineStep(0, 0).Time)
		}
		at.complete = len(st.extra.GetMissingCauses()) == 0
		if st.hasFlag(newestSoFar) || !at.complete {
			break
		}
	}
	return at
}

// replayAsItIs replays an instance in the order that it has. The replay saves no states.
func (j *judge) replayAsItIs(rec *instanceRecord, version *specVersionState, base *statev1.SavedState) *replayResult {
	x := newReplayer(j, rec, version, rec.live, base, rec.live.requestsAfter(base, j.entry.level))
	for i := 0; i < len(x.requests) && x.refused == nil; i++ {
		x.take(&x.requests[i])
	}
	return x.replayResult
}

// takeAll judges the events in their order, and saves states on the way.
func (x *replayer) takeAll() {
	keptBack, save := x.keptBack(), x.saveIfDue
	if x.judge.entry.level < feature.Overlap {
		save = x.legacySaveIfDue
	}
	for i := 0; i < len(x.requests) && x.refused == nil; i++ {
		save(x.requests[i:], keptBack)
		x.take(&x.requests[i])
	}
}

// take judges an event next. It may give the event a bridge.
func (x *replayer) take(e *historyRequest) {
	s, in, now := x.judge, x.in, x.judge.entry.now
	s.replaying, x.judging = x.replayResult, e.seq
	defer func() { s.replaying, s.entry.now = nil, now }()

	kept := *in.history.at(e.seq)
	var room [2]plannedStep
	steps, err := s.planAgain(room[:0], x.rec.key, x.version.versionForNextStep(in, &kept), in.state, &kept)
	if err != nil {
		x.refused, x.stuck = err, e.seq
		return
	}
	var bridging []plannedStep
	if len(steps) > 0 && steps[0].kind == stepMissed && !kept.isImplied() {
		bridging, steps = steps[:1], steps[1:]
	}
	if len(bridging) > 0 && e.impliedSeq == 0 {
		implied := step{t: kept.t, time: now, stepInput: kept.withoutData(), orderEvidence: kept.forPlannedStep(bridging[0], false), rankOffset: unranked}
		in.addUnjudged(implied, in.history.len()+1)
		e.impliedSeq = in.seq
	}
	if e.impliedSeq != 0 {
		x.assignNextRank(e.impliedSeq, *in.history.at(e.impliedSeq), bridging)
	}
	if e.seq > 1 {
		at := kept.timelineStep(0, 0).Time
		x.complete = x.complete && len(kept.extra.GetMissingCauses()) == 0
		kept.setFlag(newestSoFar, x.complete && at >= x.latest)
		x.latest = max(x.latest, at)
	}
	x.assignNextRank(e.seq, kept, steps)
	in.orderUnknown = in.orderUnknown || kept.againstTimes()
}

// assignNextRank gives a step the next place. Without a plan, the step did not happen there.
func (x *replayer) assignNextRank(seq uint64, kept step, plan []plannedStep) {
	x.rank++
	x.highest = max(x.highest, seq)
	if len(plan) > 0 {
		x.judge.judgeAgain(x.rec, x.version, seq, x.rank, &kept, plan[0])
	} else {
		x.in.setAside(seq, x.rank, kept)
	}
}

// keptBack returns the steps of the events that stand later than their times say.
func (x *replayer) keptBack() (list []uint64) {
	for _, e := range x.requests {
		if x.in.history.at(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// hasUnrankedBefore reports whether a replay has yet to come to a step that is kept back from before a time. A replay from a state that
// is saved then would not see that the order is unknown.
func (in *instance) hasUnrankedBefore(keptBack []uint64, before int64) bool {
	return slices.ContainsFunc(keptBack, func(seq uint64) bool {
		st := in.history.at(seq)
		return st.rankOffset == unranked && st.timelineStep(0, 0).Time < before
	})
}

// planAgain is planSteps for the request of a step in a history.
func (j *judge) planAgain(steps []plannedStep, key Key, version *specVersionState, state string, st *step) ([]plannedStep, *Error) {
	if state == "" {
		return append(steps, plannedStep{t: *st.t}), nil
	}
	t := st.asked()
	t.From = cmp.Or(t.From, state)
	if t.To == "" && st.t.To != "" { // a target that was once the only one stays, if it is one of several now
		if targets := j.targets(version, t.From, t.Action); len(targets) > 1 && slices.Contains(targets, st.t.To) {
			t.To = st.t.To
		}
	}
	return j.planTransition(steps, key, version, state, t)
}

// judgeAgain judges the step seq of a replay at a place.
func (j *judge) judgeAgain(rec *instanceRecord, version *specVersionState, seq, rank uint64, kept *step, plan plannedStep) {
	in := rec.live
	req := stepRequest{
		replayedSeq: seq, rankOffset: int16(rank - seq), stepKind: plan.kind, admitted: true, stepInput: kept.stepInput, orderEvidence: kept.orderEvidence,
		arrived: kept.arrived(), sourced: kept.hasFlag(ofSource), missing: kept.extra.GetMissingCauses(), causes: kept.extra.GetCauses(),
	}
	req.cause = in.history.latestOf(req.causes)
	j.entry.now = kept.time
	_ = j.judgeStep(rec, version, plan.t, req) // a look-up refuses nothing
	st := in.history.at(seq)
	stillIdles := kept.missedTransitionTimeout() && kept.t.To == st.t.To // the next step withdraws it if it was in time
	if stillIdles && !(faultExcuser{j, version, rec.key, in}).leavesTimeoutUndecided(seq) {
		st.timedOut, in.timedOut = true, seq
	}
}

// setAside gives a place to a step of a replay that did not happen.
func (in *instance) setAside(seq, rank uint64, st step) {
	t := *st.t
	if !st.isImplied() {
		t = model.Transition{From: in.state, Action: t.Action, To: in.state}
	}
	in.history.set(seq, step{
		t: &t, time: st.time, stepInput: st.stepInput, orderEvidence: st.orderEvidence, rankOffset: int16(rank - seq), kind: stepSetAside, verdict: typesv1.Verdict_VERDICT_OK,
	})
}

// expireLike lets those open deadlines of a replay pass that were reported.
func (j *judge) expireLike(r *replayResult, version *specVersionState, reported func(*statev1.RuleDeadline, *typesv1.Finding) bool) {
	if in := r.rec.live; r.refused == nil && len(in.rules.GetDeadlines()) > 0 {
		j.replaying = r
		j.applyRuleResult(version, r.rec.key, in, version.ruleSet.ExpireIf(in.rules, reported))
		j.replaying = nil
	}
}

// overdueLike returns the overdue deadline of a state that is the same as one of another state, or nil.
func overdueLike(state *statev1.RuleState, d *statev1.RuleDeadline) *statev1.RuleDeadline {
	for _, o := range state.GetDeadlines() {
		if o.Overdue && o.Rule == d.Rule && o.Key == d.Key && o.Seq == d.Seq {
			return o
		}
	}
	return nil
}
