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
	rank, highestSeq uint64
	// latestTime is the latest time of a step so far. hasAllCauses is set unless one of these steps has waited in vain for a cause.
	latestTime   int64
	hasAllCauses bool
}

// A requestSeqs identifies the steps that one request has stored in a history. They move together when the order changes.
type requestSeqs struct {
	// seq is the sequence number of the request's own step, and impliedSeq that of the implied step before it, or 0.
	seq, impliedSeq uint64
}

// unranked is the Step.RankOffset of a step that the replay has not judged yet.
const unranked = math.MaxInt16

// newReplayer returns a replayer whose copy of the instance from is set back to the saved state base. requests has all requests after that
// state, in the order in which to judge them. rec supplies the key and the earlier versions.
func newReplayer(j *Judge, rec *InstanceRecord, version *SpecVersionState, from *Instance, base *statev1.SavedState, requests []requestSeqs) *replayer {
	scratch, in := NewInstance()
	scratch.Key, scratch.Spec, scratch.EarlierVersions = rec.Key, rec.Spec, rec.EarlierVersions
	*in = *from
	r := &replayer{replayResult: &replayResult{rec: scratch, requests: requests}, judge: j, version: version, in: in}
	if j.Entry.Level < feature.Overlap {
		r.replayProgress = in.legacyProgressAt(base)
	} else {
		r.replayProgress = in.progressAt(base)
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
	r.oftenLate = late > 1
	in.resetTo(version, base)
	if in.History.Has(base.LastSeq) && in.History.At(base.LastSeq).MissedTransitionTimeout() {
		in.TimedOut = base.LastSeq
	}
	return r
}

// takeAll judges all requests in their order, and saves states on the way. It stops at a request that is refused.
func (r *replayer) takeAll() {
	postponed, save := r.postponedSteps(), r.saveIfDue
	if r.judge.Entry.Level < feature.Overlap {
		save = r.legacySaveIfDue
	}
	for i := 0; i < len(r.requests) && r.refused == nil; i++ {
		save(r.requests[i:], postponed)
		r.take(&r.requests[i])
	}
}

// take judges the request e next. If the request needs an implied step in this order and has none, take adds one and records it in e.
func (r *replayer) take(e *requestSeqs) {
	j, in, now := r.judge, r.in, r.judge.Entry.Now
	j.replaying, r.judgingSeq = r.replayResult, e.seq
	defer func() { j.replaying, j.Entry.Now = nil, now }()

	stored := *in.History.At(e.seq)
	var buf [2]StepFromObservation
	steps, err := j.planAgain(buf[:0], r.rec.Key, r.version.versionForNextStep(in, &stored), in.State, &stored)
	if err != nil {
		r.refused, r.refusedSeq = err, e.seq
		return
	}
	var impliedPlan []StepFromObservation
	if len(steps) > 0 && steps[0].Kind == StepImplied && !stored.isImplied() {
		impliedPlan, steps = steps[:1], steps[1:]
	}
	if len(impliedPlan) > 0 && e.impliedSeq == 0 {
		implied := Step{T: stored.T, Time: now, StepInput: stored.WithoutData(), OrderEvidence: stored.ForPlannedStep(impliedPlan[0], false), RankOffset: unranked}
		in.AddUnjudged(implied, in.History.Len()+1)
		e.impliedSeq = in.Seq
	}
	if e.impliedSeq != 0 {
		r.assignNextRank(e.impliedSeq, *in.History.At(e.impliedSeq), impliedPlan)
	}
	if e.seq > 1 {
		at := stored.TimelineStep(0, 0).Time
		r.hasAllCauses = r.hasAllCauses && len(stored.Extra.GetMissingCauses()) == 0
		stored.SetFlag(NewestSoFar, r.hasAllCauses && at >= r.latestTime)
		r.latestTime = max(r.latestTime, at)
	}
	r.assignNextRank(e.seq, stored, steps)
	in.OrderUnknown = in.OrderUnknown || stored.againstTimes()
}

// assignNextRank gives the stored step seq the next rank, and judges it there by plan[0]. An empty plan means that it is no step at this
// rank, and it is set aside.
func (r *replayer) assignNextRank(seq uint64, stored Step, plan []StepFromObservation) {
	r.rank++
	r.highestSeq = max(r.highestSeq, seq)
	if len(plan) > 0 {
		r.judge.judgeAgain(r.rec, r.version, seq, r.rank, &stored, plan[0])
	} else {
		r.in.setAside(seq, r.rank, stored)
	}
}

// postponedSteps returns the sequence numbers of the replayed steps that are ranked later than their times say.
func (r *replayer) postponedSteps() (list []uint64) {
	for _, e := range r.requests {
		if r.in.History.At(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// saveIfDue saves the state of the replay before the requests in rest, if that is due. While one of the steps in postponed is still to
// come, it puts the saving off, but not for ever: an instance with many races may always have such a step.
func (r *replayer) saveIfDue(rest []requestSeqs, postponed []uint64) {
	in, apart := r.in, r.version.savedStateInterval()
	if r.oftenLate && r.rank > apart && len(rest) <= denseSteps {
		apart = minSavedApart
	}
	if !in.savingIsDue(r.rank, apart) {
		return
	}
	midway := in.hasUnrankedBefore(postponed, r.latestTime)
	if midway && !in.savingIsDue(r.rank, apart+minSavedApart) {
		return
	}
	first := r.rank + 1
	for _, e := range rest {
		first = min(first, e.seq, cmp.Or(e.impliedSeq, e.seq))
	}
	state := in.saveState(r.rank, in.keptStatesAt(r.version, r.rank))
	state.Overlap, state.OrderUnknown = r.rank+1-first, state.OrderUnknown || midway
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
	requests []requestSeqs
	// refused is set if the transition of the step refusedSeq cannot be derived at its new rank. The replay has ended there.
	refused    *refusal.Error
	refusedSeq uint64

	// findings has the findings of rules and their withdrawals, in the order in which they were made.
	findings []replayFinding
	// passed has an element for each step that has fulfilled rules: the set of these rules, in which bit n stands for rule n.
	passed []uint64
	// signs has the signs of the amounts that the rules with a limit on a sum have seen.
	signs rules.AmountSigns
	// impossible has the sequence numbers of the steps whose times cannot be true.
	impossible []uint64

	// judgingSeq is the own step of the request that is being judged, also while its implied step is.
	judgingSeq uint64
	// faultsOnly is set if the replay only tries out orders, so that nothing but its faults matters.
	faultsOnly bool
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
		metLater := level >= feature.Reconsider && f.Deadline != nil && r.netCount(f.faultKey, f.silent) <= 0
		if f.Kind != rules.Unchecked && !f.Withdrawn && !metLater {
			list = append(list, f.faultKey)
		}
	}
	return list
}

// netCount returns how often the replay has made the finding what, less how often it has withdrawn it. It counts either the silent findings
// or the reported ones.
func (r *replayResult) netCount(what faultKey, silent bool) (n int) {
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
func (f faultKey) isDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// matches reports whether f and o, faults of two orders, are the same fault. Two missed deadlines of one rule and key match whichever steps
// have opened them.
func (f faultKey) matches(o faultKey) bool {
	if f.isDeadline() {
		o.seq = f.seq
	}
	return o == f
}

func subset(some, all []faultKey) bool {
	return !slices.ContainsFunc(some, func(f faultKey) bool { return !slices.Contains(all, f) })
}
