package fsm

import (
	"cmp"
	"math"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// matches reports whether two orders have the same fault. Two missed deadlines match whichever steps have opened them.
func (f faultKey) matches(o faultKey) bool {
	if f.isOfDeadline() {
		o.seq = f.seq
	}
	return o == f
}

// nameOf returns the possible deviation for a fault of a replay, without its reason.
func (r *replayResult) nameOf(f faultKey) *possible.Deviation {
	h := &r.rec.live.history
	switch {
	case f.kind == ledger.Timeout && f.key == "":
		return possible.OfTimeout(h.at(f.seq).t.To, f.seq)
	case f.kind == ledger.Timeout:
		return possible.OfTimeout(f.key, f.seq)
	case f.kind != ledger.Step:
		return &possible.Deviation{Kind: f.kind, Rule: f.rule, Seqs: []uint64{f.seq}}
	}
	seq := f.seq
	if implied := h.before(seq); h.at(seq).judgement == nil && h.has(implied) { // the fault is that of the step which leads to its old state
		seq = implied
	}
	return possible.OfStep(*h.at(seq).t, f.seq)
}

// A replay has the judge go through the steps of a copy of an instance in some order. The judge counts and reports nothing then.

// unranked is the shift of a step that the replay has not come to.
const unranked = math.MaxInt16

// historyRequest is a request in a history.
type historyRequest struct {
	// seq is its step, and bridge the step that Spex has put before that; 0 if there is none.
	seq, impliedSeq uint64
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

// saveIfDue saves the state of a replay before the rest of its events, if that is due. It waits for the steps that are kept back, but
// not for ever: a busy instance may always have one.
func (x *replayer) saveIfDue(rest []historyRequest, keptBack []uint64) {
	in, apart := x.in, x.version.savedApart()
	if x.oftenLate && x.rank > apart && len(rest) <= denseSteps {
		apart = minSavedApart
	}
	if !in.savingIsDue(x.rank, apart) {
		return
	}
	midway := in.hasUnrankedBefore(keptBack, x.latest)
	if midway && !in.savingIsDue(x.rank, apart+minSavedApart) {
		return
	}
	first := x.rank + 1
	for _, e := range rest {
		first = min(first, e.seq, cmp.Or(e.impliedSeq, e.seq))
	}
	state := in.saveState(x.rank, in.keptStatesAt(x.version, x.rank))
	state.Overlap, state.OrderUnknown = x.rank+1-first, state.OrderUnknown || midway
}
