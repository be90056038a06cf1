package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replayer judges the requests of a history again, one at a time and in a given order, in its own copy of the instance. It changes
// neither the instance nor its record. Meanwhile the judge counts and reports nothing: what it would have counted goes into the embedded
// replayResult.
//
// The steps that the replayer has judged have consecutive ranks after the saved state at which it began, and the others have no rank yet.
// From the state unpaid at rank 1, judging pay (seq 3) and pack (seq 2) gives them the ranks 2 and 3, and leaves the copy packed. A
// replayer does not know which deadlines have passed: the caller must still expire those that the shard's timers have reported.
type replayer struct {
	*replayResult
	judge   *Judge
	version *SpecVersionState
	// in is the replayer's own copy of the instance, in which it judges the steps. rec.Live points to the same copy.
	in *Instance
	// judged is the history of the stored instance, with the verdicts that have been counted.
	judged *StepHistory
	replayProgress
	// oftenLate is set if more than one of the replayed steps arrived late. More late steps are then likely, so the replay saves states at
	// shorter intervals, which keeps later replays short.
	oftenLate bool
}

// replayProgress is how far a replay has come. It also has what it takes to tell whether the next step is the newest so far (the flag
// NewestSoFar): no step of a lower rank has a later time, or has waited in vain for a cause.
type replayProgress struct {
	// rank is the rank of the step that the replay has judged last, and highestSeq the highest sequence number up to that rank.
	rank, highestSeq uint64
	// latestTime is the latest time of the steps that the replay has passed. hasAllCauses is set unless one of these steps names a cause
	// for which it has waited in vain.
	latestTime   int64
	hasAllCauses bool
}

// An ownAndImpliedSeq has the sequence numbers of the steps that one request has stored in a history: the step that it asked for, and
// possibly an implied step before that. The two move together when the order changes.
type ownAndImpliedSeq struct {
	// seq is the sequence number of the step that the request asked for, and impliedSeq that of the implied step before it, or 0.
	seq, impliedSeq uint64
}

// unranked says that a step has no rank yet, since the running replay has not judged it. It is a value of Step.RankOffset, which otherwise
// is a step's rank less its sequence number.
const unranked = math.MaxInt16

// newReplayer returns a replayer with a copy of the given instance (the parameter from), set back to the saved state base. requests has all
// requests after that state, in the order in which to judge them. The record rec has the instance as it is stored.
func newReplayer(j *Judge, rec *InstanceRecord, version *SpecVersionState, from *Instance, base *statev1.SavedState, requests []ownAndImpliedSeq) *replayer {
	scratch, in := NewInstance()
	scratch.Key, scratch.Spec, scratch.EarlierVersions = rec.Key, rec.Spec, rec.EarlierVersions
	*in = *from
	r := &replayer{replayResult: &replayResult{rec: scratch, requests: requests, stored: from}, judge: j, version: version, in: in}
	r.judged = &rec.Live.History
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

// takeAll judges all requests of the replay in their order, and saves states on the way. It stops early if the judge refuses a request,
// because its transition cannot be derived at its new rank.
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

// take judges the request e as the next one of the replay. If the request needs an implied step in this order and has none, take adds one
// to the history, and puts its sequence number into e.
func (r *replayer) take(e *ownAndImpliedSeq) {
	j, in, now := r.judge, r.in, r.judge.Entry.Now
	j.replaying, r.judgingSeq = r.replayResult, e.seq
	defer func() { j.replaying, j.Entry.Now = nil, now }()

	stored := *in.History.At(e.seq)
	var buf [2]StepFromObservation
	steps, err := r.plan(buf[:0], e.seq, &stored)
	if err != nil {
		r.refused, r.refusedSeq = err, e.seq
		return
	}
	var impliedPlan []StepFromObservation
	if len(steps) > 0 && steps[0].Kind == StepImplied && !stored.isImplied() {
		impliedPlan, steps = steps[:1], steps[1:]
	}
	if len(impliedPlan) > 0 && e.impliedSeq == 0 {
		implied := Step{
			T:             stored.T,
			Time:          now,
			StepPayload:   stored.WithoutData(),
			OrderEvidence: stored.ForPlannedStep(impliedPlan[0], false),
			RankOffset:    unranked,
		}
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

// plan appends to steps what the request behind st, the step seq, leads to in the state that the replay has reached. If the step was judged
// in that state before, it keeps its transition.
func (r *replayer) plan(steps []StepFromObservation, seq uint64, st *Step) ([]StepFromObservation, *refusal.Error) {
	if r.judged.Has(seq) && r.judge.Entry.Level >= feature.UnmovedSteps {
		old := r.judged.At(seq)
		isUnmoved := *old.T == *st.T && old.Kind == st.Kind && old.T.From == r.in.State
		if isUnmoved && old.hasOwnVerdict() {
			return append(steps, StepFromObservation{T: *old.T, Kind: old.Kind, unmoved: old}), nil
		}
	}
	return r.judge.planAgain(steps, r.rec.Key, r.version.versionForNextStep(r.in, st), r.in.State, st)
}

// droppedDeadlines returns the deadlines of rules that the replayed steps have opened, and that the stored instance has dropped when they
// passed, since a search for another order gave up about them.
func (r *replayer) droppedDeadlines() (dropped []faultKey) {
	if !r.stored.OrderUnknown || r.judge.Entry.Level < feature.UndecidedPasses {
		return nil
	}
	for _, e := range r.requests {
		for _, u := range r.stored.History.At(e.seq).Extra.GetUndecided() {
			name := &possible.Deviation{Kind: u.Kind, Rule: u.Rule, Reason: possible.SearchLimit}
			if u.Kind == rules.Overdue && r.stored.PossibleDeviations().Covers(name) {
				dropped = append(dropped, undecidedFault(e.seq, u))
			}
		}
	}
	return dropped
}

// takeAsStored is take for a replay of the stored order. A replay has no timers, so a step may meet one of the dropped deadlines there.
// That pass was never counted, and takeAsStored leaves it out.
func (r *replayer) takeAsStored(e *ownAndImpliedSeq, dropped []faultKey) {
	running, before := r.rulesWithRunning(dropped), len(r.passed)
	r.take(e)
	ended := running &^ r.rulesWithRunning(dropped)
	for i := before; i < len(r.passed); i++ {
		r.passed[i] &^= ended
	}
}

// rulesWithRunning returns the bit set of the rules for which one of the given deadlines runs in the replay.
func (r *replayer) rulesWithRunning(deadlines []faultKey) (set uint64) {
	for _, f := range deadlines {
		rule := r.version.RuleSet.Index(f.rule)
		isIt := func(d *statev1.RuleDeadline) bool { return int(d.Rule) == rule && d.Seq == f.seq }
		if rule >= 0 && slices.ContainsFunc(r.in.Rules.GetDeadlines(), isIt) {
			set |= 1 << rule
		}
	}
	return set
}

// assignNextRank gives the stored step seq the next rank of the replay, and judges it there. plan[0] has the transition that was derived
// for it at that rank. If plan is empty, the request means no step there, as when it only names the state that the instance is in; the step
// then stays in the history, but changes nothing.
func (r *replayer) assignNextRank(seq uint64, stored Step, plan []StepFromObservation) {
	r.rank++
	r.highestSeq = max(r.highestSeq, seq)
	if len(plan) > 0 {
		r.judge.judgeAgain(r.rec, r.version, seq, r.rank, &stored, plan[0])
	} else {
		r.in.setAside(seq, r.rank, stored)
	}
}

// postponedSteps returns the sequence numbers of the replayed steps that a search for a better order has ranked later than their event
// times say.
func (r *replayer) postponedSteps() (list []uint64) {
	for _, e := range r.requests {
		if r.in.History.At(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// saveIfDue saves the state of the replayed instance, if it is time for another saved state. rest has the requests that are not judged yet,
// and postponed the steps that are ranked later than their times say. While such a step is overtaken and still to come, saving is put off,
// but not for ever: an instance with many races may always have one.
func (r *replayer) saveIfDue(rest []ownAndImpliedSeq, postponed []uint64) {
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
	// rec is a scratch record, whose live instance is the copy in which the replay has judged the steps. requests has the replayed
	// requests, in the order of the replay.
	rec      *InstanceRecord
	requests []ownAndImpliedSeq
	// stored is the instance of which the replay has made its copy.
	stored *Instance
	// refused is the error with which the replay has ended early, or nil. The transition of the step with the sequence number refusedSeq
	// could not be derived at its new rank.
	refused    *refusal.Error
	refusedSeq uint64

	// findings has the findings of rules that the replay has made or withdrawn, in that order of events.
	findings []replayFinding
	// excusedDeadlines has the missed deadlines and the timeouts of states that the replay has excused by missing steps.
	excusedDeadlines []faultKey
	// passed has an element for each replayed step that has fulfilled rules: the set of these rules, in which bit n stands for rule n.
	passed []uint64
	// signs records, for each rule that limits a sum, whether the replayed amounts have moved the sum toward the limit or away from it. A
	// rule whose sum only moves away can never fail.
	signs rules.AmountSigns
	// impossible has the sequence numbers of the replayed steps whose event times cannot be true.
	impossible []uint64

	// judgingSeq is the sequence number of the step whose request the replay is judging. It is the same while the implied step before that
	// step is judged.
	judgingSeq uint64
	// excused has the faults that get their names from the order by version and time, if a search leaves them undecided.
	excused excusedFaults
	// faultsOnly is set if the replay only tries out orders of the steps, so that the judge may skip all work that decides no fault.
	faultsOnly bool
}

// A replayFinding is a finding that a replay has made or withdrawn, with the key by which it is compared with those of other replays.
type replayFinding struct {
	*typesv1.Finding
	faultKey
	// silent is set if the finding is to be counted, but not reported in the feed: it says that a rule is unchecked, which was so before.
	silent bool
}

// faults returns all faults of the instance in the replayed order: forbidden steps, timeouts, broken rules and missed deadlines. If the
// feature level is at least feature.Reconsider, a missed deadline does not count once a later step has withdrawn it.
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

// netCount returns how often the replay has made the finding with the given key, less how often it has withdrawn it. If silent is set, it
// counts only the findings that are not reported in the feed, and otherwise only the reported ones.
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

// nameOf returns the possible deviation under which the fault f of the replay would be listed: its transition, its rule, or the state that
// has timed out. version has judged the replay. The caller adds the reason why the fault is not proved.
func (r *replayResult) nameOf(version *SpecVersionState, f faultKey) *possible.Deviation {
	h := &r.rec.Live.History
	switch {
	case f.kind == ledger.Timeout && f.key == "":
		return version.possibleTimeout(h, f.seq, h.At(f.seq).T.To)
	case f.kind != ledger.Step:
		return possible.OfFinding(r.findingOf(version, f))
	}
	seq := f.seq
	// The step f.seq has not deviated itself, so the implied step before it is the forbidden one.
	if implied := h.Before(seq); h.At(seq).Judgement == nil && h.Has(implied) {
		seq = implied
	}
	return possible.OfStep(*h.At(seq).T, f.seq)
}

// findingOf returns the finding of a broken rule, a missed deadline or a state's timeout that is a fault of the replay. A deadline that is
// past due may still be open, since only the timers end it.
func (r *replayResult) findingOf(version *SpecVersionState, fault faultKey) *typesv1.Finding {
	for _, f := range r.findings {
		if f.faultKey == fault && !f.Withdrawn {
			return f.Finding
		}
	}
	found := &typesv1.Finding{Kind: fault.kind, Rule: fault.rule, Seq: fault.seq, Key: strings.Split(fault.key, "\x00")}
	version.RuleSet.ExpireIf(r.rec.Live.Rules, func(_ *statev1.RuleDeadline, f *typesv1.Finding) bool {
		if faultOf(f) == fault {
			found = f
		}
		return false
	})
	return found
}

// A faultKey identifies a fault or a finding within one instance, so that the faults of different orders can be compared.
type faultKey struct {
	// seq is the sequence number of the step at fault. For a deadline that is the step that opened it, and for the transition timeout the
	// step after which no other came in time.
	seq  uint64
	kind typesv1.ReportKind
	// rule is the name of the rule, and empty for a forbidden step or a timeout. key tells the findings of one rule and step apart: it has
	// the joined values by which the rule groups steps, such as an item's id. For the timeout of a state, it is that state. For an
	// unchecked rule it is Finding.ListedAs, so that a revision which moves the finding to another entry of the list corrects both counts.
	rule, key string
}

// faultOf returns the key that identifies a finding within its instance.
func faultOf(f *typesv1.Finding) faultKey {
	return faultKey{f.Seq, f.Kind, f.Rule, strings.Join(f.Key, "\x00") + f.ListedAs}
}

// undecidedFault returns the key of u, a fault that is stored with the step seq because a search for a better order has given up on it.
func undecidedFault(seq uint64, u *statev1.UndecidedFault) faultKey {
	return faultKey{seq, u.Kind, u.Rule, u.Key}
}

// timeoutFault returns the key of the fault that no step has followed the step seq within the transition timeout.
func timeoutFault(seq uint64) faultKey { return faultKey{seq: seq, kind: rules.Timeout} }

// isDeadline reports whether the fault is a missed deadline or a timeout.
func (f faultKey) isDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// matches reports whether f and o, which come from two orders of the same steps, are the same fault. Two missed deadlines of one rule and
// key match even if different steps have opened them.
func (f faultKey) matches(o faultKey) bool {
	if f.isDeadline() {
		o.seq = f.seq
	}
	return o == f
}

func subset(some, all []faultKey) bool {
	return !slices.ContainsFunc(some, func(f faultKey) bool { return !slices.Contains(all, f) })
}
