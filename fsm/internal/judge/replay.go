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

// A replayer judges the requests of a history again, one at a time and in a given order, in its own copy of the instance. It changes
// neither the instance nor its record. The judge counts and reports nothing meanwhile, and puts all that into the replayResult.
//
// The steps that the replayer has taken have consecutive ranks after the saved state, and the others are unranked. From the state unpaid at
// rank 1, taking pay (seq 3) and pack (seq 2) gives them the ranks 2 and 3, and leaves the copy packed. The caller still has to let those
// deadlines pass that the timers have reported.
type replayer struct {
	*replayResult
	judge   *Judge
	version *SpecVersionState
	// in is the copy of the instance, the same as rec.Live.
	in *Instance
	replayProgress
	// oftenLate is set if more than one of the replayed steps arrived late. The replay then saves states more densely.
	oftenLate bool
}

// replayProgress is how far a replay has come, with what it needs to set the flag NewestSoFar on its next step.
type replayProgress struct {
	// rank is the rank of the step that was judged last, and highestSeq the highest sequence number so far.
	rank, highest uint64
	// latestTime is the latest time of a step so far. hasAllCauses is set unless one of these steps has waited in vain for a cause.
	latest   int64
	complete bool
}

// A historyRequest identifies the steps that one request has stored in a history. They move together when the order changes.
type historyRequest struct {
	// seq is the sequence number of the request's own step, and impliedSeq that of the implied step before it, or 0.
	seq, impliedSeq uint64
}

// unranked is the Step.RankOffset of a step that the replay has not judged yet.
const unranked = math.MaxInt16

// newReplayer returns a replayer whose copy of the instance from is set back to the saved state base. requests has all requests after that
// state, in the order in which to judge them. rec supplies the key and the earlier versions.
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

// takeAll judges all requests in their order, and saves states on the way. It stops at a request that is refused.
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

// take judges the request e next. If the request needs an implied step in this order and has none, take adds one and records it in e.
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

// assignNextRank gives the stored step seq the next rank, and judges it there by plan[0]. An empty plan means that it is no step at this
// rank, and it is set aside.
func (x *replayer) assignNextRank(seq uint64, kept Step, plan []PlannedStep) {
	x.rank++
	x.highest = max(x.highest, seq)
	if len(plan) > 0 {
		x.judge.judgeAgain(x.rec, x.version, seq, x.rank, &kept, plan[0])
	} else {
		x.in.setAside(seq, x.rank, kept)
	}
}

// postponedSteps returns the sequence numbers of the replayed steps that are ranked later than their times say.
func (x *replayer) keptBack() (list []uint64) {
	for _, e := range x.requests {
		if x.in.History.At(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// saveIfDue saves the state of the replay before the requests in rest, if that is due. While one of the steps in postponed is still to
// come, it puts the saving off, but not for ever: an instance with many races may always have such a step.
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

// A replayResult is a copy of an instance after its steps were judged again in one order, with all that the judge would have counted for
// them. Nothing in it has been counted or reported. A revision compares two results from the same saved state, and counts only the
// difference.
//
// If a wallet is replayed with a withdrawal before its deposit, findings has the broken rule. In the other order it is empty, so that the
// revision withdraws the finding. Forbidden steps are not among the findings: the history of the copy has their verdicts.
type replayResult struct {
	// rec.Live is the copy of the instance, and requests has the replayed requests in the order of the replay.
	rec      *InstanceRecord
	requests []historyRequest
	// refused is set if the transition of the step refusedSeq cannot be derived at its new rank. The replay has ended there.
	refused *refusal.Error
	stuck   uint64

	// findings has the findings of rules and their withdrawals, in the order in which they were made.
	findings []replayFinding
	// passed has an element for each step that has fulfilled rules: the set of these rules, in which bit n stands for rule n.
	passed []uint64
	// signs has the signs of the amounts that the rules with a limit on a sum have seen.
	signs rules.AmountSigns
	// impossible has the sequence numbers of the steps whose times cannot be true.
	impossible []uint64

	// judgingSeq is the own step of the request that is being judged, also while its implied step is.
	judging uint64
	// faultsOnly is set if the replay only tries out orders, so that nothing but its faults matters.
	probes bool
}

// A replayFinding is a finding that a replay has made or withdrawn, with the key by which it is compared with those of other replays.
type replayFinding struct {
	*typesv1.Finding
	faultKey
	// silent is set for a finding that is counted, but not reported.
	silent bool
}

// faults returns all that the replay holds against its instance: forbidden steps, timeouts, broken rules and missed deadlines. From
// feature.Reconsider on, a missed deadline does not count if a later step has withdrawn it.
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

// netCount returns how often the replay has made the finding what, less how often it has withdrawn it. It counts either the silent findings
// or the reported ones.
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

// nameOf returns the possible deviation that names the fault f of the replay. The caller sets its reason.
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
	if implied := h.Before(seq); h.At(seq).Judgement == nil && h.Has(implied) { // the forbidden step is the implied step before it
		seq = implied
	}
	return possible.OfStep(*h.At(seq).T, f.seq)
}

// A faultKey identifies a fault or a finding within one instance, so that the faults of different orders can be compared.
type faultKey struct {
	// seq is the step at fault. For a deadline it is the step that opened it, and for the transition timeout the step before the wait.
	seq  uint64
	kind typesv1.ReportKind
	// rule is empty for a forbidden step and for a timeout. key has the values of the finding's key, or the state that has timed out.
	rule, key string
}

// faultOf returns the key that identifies a finding within its instance.
func faultOf(f *typesv1.Finding) faultKey {
	return faultKey{f.Seq, f.Kind, f.Rule, strings.Join(f.Key, "\x00")}
}

// undecidedFault returns the key of a fault that the step seq has stored as undecided.
func undecidedFault(seq uint64, u *statev1.UndecidedFault) faultKey {
	return faultKey{seq, u.Kind, u.Rule, u.Key}
}

// timeoutFault returns the fault of the transition timeout after a step.
func timeoutFault(seq uint64) faultKey { return faultKey{seq: seq, kind: rules.Timeout} }

// isDeadline reports whether the fault is a missed deadline or a timeout.
func (f faultKey) isOfDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// matches reports whether f and o, faults of two orders, are the same fault. Two missed deadlines of one rule and key match whichever steps
// have opened them.
func (f faultKey) matches(o faultKey) bool {
	if f.isOfDeadline() {
		o.seq = f.seq
	}
	return o == f
}

func subset(some, all []faultKey) bool {
	return !slices.ContainsFunc(some, func(f faultKey) bool { return !slices.Contains(all, f) })
}
