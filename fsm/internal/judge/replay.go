package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replayer judges the events of an instance again, one at a time. It changes neither the instance nor the record of its identifier.
// The caller still has to let those deadlines pass that the timers have reported.
type replayer struct {
	*replayResult
	judge   *Judge
	version *SpecVersionState
	in      *Instance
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

// historyRequest is a request in a history.
type historyRequest struct {
	// seq is its step, and bridge the step that Spex has put before that; 0 if there is none.
	seq, impliedSeq uint64
}

// A replay has the judge go through the steps of a copy of an instance in some order. The judge counts and reports nothing then.

// unranked is the shift of a step that the replay has not come to.
const unranked = math.MaxInt16

// newReplayer returns a replayer that has a copy of an instance in a saved state.
func newReplayer(s *Judge, rec *InstanceRecord, version *SpecVersionState, from *Instance, base *statev1.SavedState, events []historyRequest) *replayer {
	scratch, in := NewInstance()
	scratch.Key, scratch.Spec, scratch.Earlier = rec.Key, rec.Spec, rec.Earlier
	*in = *from
	x := &replayer{replayResult: &replayResult{rec: scratch, requests: events}, judge: s, version: version, in: in}
	if s.Entry.Level < feature.Overlap {
		x.replayProgress = in.legacyProgressAt(base)
	} else {
		x.replayProgress = in.progressAt(base)
	}
	in.History.own(FirstSeqAfter(base))
	late := 0
	for seq := range from.stepsAfter(base) {
		st := in.History.At(seq)
		st.RankOffset = unranked
		if st.HasFlag(ArrivedLate) {
			late++
		}
	}
	x.oftenLate = late > 1
	in.resetTo(version, base)
	if in.History.Has(base.LastSeq) && in.History.At(base.LastSeq).MissedTransitionTimeout() {
		in.TimedOut = base.LastSeq
	}
	return x
}

// takeAll judges the events in their order, and saves states on the way.
func (x *replayer) takeAll() {
	keptBack, save := x.keptBack(), x.saveIfDue
	if x.judge.Entry.Level < feature.Overlap {
		save = x.legacySaveIfDue
	}
	for i := 0; i < len(x.requests) && x.refused == nil; i++ {
		save(x.requests[i:], keptBack)
		x.take(&x.requests[i])
	}
}

// take judges an event next. It may give the event a bridge.
func (x *replayer) take(e *historyRequest) {
	s, in, now := x.judge, x.in, x.judge.Entry.Now
	s.replaying, x.judging = x.replayResult, e.seq
	defer func() { s.replaying, s.Entry.Now = nil, now }()

	kept := *in.History.At(e.seq)
	var room [2]PlannedStep
	steps, err := s.planAgain(room[:0], x.rec.Key, x.version.versionForNextStep(in, &kept), in.State, &kept)
	if err != nil {
		x.refused, x.stuck = err, e.seq
		return
	}
	var bridging []PlannedStep
	if len(steps) > 0 && steps[0].Kind == StepMissed && !kept.isImplied() {
		bridging, steps = steps[:1], steps[1:]
	}
	if len(bridging) > 0 && e.impliedSeq == 0 {
		implied := Step{T: kept.T, Time: now, StepInput: kept.WithoutData(), OrderEvidence: kept.ForPlannedStep(bridging[0], false), RankOffset: unranked}
		in.AddUnjudged(implied, in.History.Len()+1)
		e.impliedSeq = in.Seq
	}
	if e.impliedSeq != 0 {
		x.assignNextRank(e.impliedSeq, *in.History.At(e.impliedSeq), bridging)
	}
	if e.seq > 1 {
		at := kept.TimelineStep(0, 0).Time
		x.complete = x.complete && len(kept.Extra.GetMissingCauses()) == 0
		kept.SetFlag(NewestSoFar, x.complete && at >= x.latest)
		x.latest = max(x.latest, at)
	}
	x.assignNextRank(e.seq, kept, steps)
	in.OrderUnknown = in.OrderUnknown || kept.againstTimes()
}

// assignNextRank gives a step the next place. Without a plan, the step did not happen there.
func (x *replayer) assignNextRank(seq uint64, kept Step, plan []PlannedStep) {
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
		if x.in.History.At(e.seq).againstTimes() {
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

// replayResult is an instance after its steps were judged again, with what the judge would have counted.
type replayResult struct {
	rec      *InstanceRecord
	requests []historyRequest
	// refused is set if the step of the event stuck cannot be derived at its place. The replay has ended there.
	refused *refusal.Error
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

// faults returns all that a replay holds against its instance.
func (r *replayResult) faults(version *SpecVersionState, level uint32) (list []faultKey) {
	h := &r.rec.Live.History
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

// nameOf returns the possible deviation for a fault of a replay, without its reason.
func (r *replayResult) nameOf(f faultKey) *possible.Deviation {
	h := &r.rec.Live.History
	switch {
	case f.kind == ledger.Timeout && f.key == "":
		return possible.OfTimeout(h.At(f.seq).T.To, f.seq)
	case f.kind == ledger.Timeout:
		return possible.OfTimeout(f.key, f.seq)
	case f.kind != ledger.Step:
		return &possible.Deviation{Kind: f.kind, Rule: f.rule, Seqs: []uint64{f.seq}}
	}
	seq := f.seq
	if implied := h.Before(seq); h.At(seq).Judgement == nil && h.Has(implied) { // the fault is that of the step which leads to its old state
		seq = implied
	}
	return possible.OfStep(*h.At(seq).T, f.seq)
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

func undecidedFault(seq uint64, u *statev1.UndecidedFault) faultKey {
	return faultKey{seq, u.Kind, u.Rule, u.Key}
}

// timeoutFault returns the fault of the transition timeout after a step.
func timeoutFault(seq uint64) faultKey { return faultKey{seq: seq, kind: rules.Timeout} }

// isOfDeadline reports whether a fault is a missed deadline or a timeout.
func (f faultKey) isOfDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// matches reports whether two orders have the same fault. Two missed deadlines match whichever steps have opened them.
func (f faultKey) matches(o faultKey) bool {
	if f.isOfDeadline() {
		o.seq = f.seq
	}
	return o == f
}

func subset(some, all []faultKey) bool {
	return !slices.ContainsFunc(some, func(f faultKey) bool { return !slices.Contains(all, f) })
}
