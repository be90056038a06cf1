package judge

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A HistoryRevision is an instance as it would be with a changed history, together with what it takes to correct the counts. Nothing
// changes until Judge.CommitRevision, and the instance must not change before that.
//
// Unless it was refused, it has two replays from the same saved state: one of the stored history (old), and one of the changed history
// (best). If pay arrives after pack but happened before it, the first has the forbidden pack, and the second has pay and pack without a
// fault. Committing withdraws what only the first has, and counts what only the second has.
type HistoryRevision struct {
	version *SpecVersionState
	// base is the saved state at which the revision's two replays begin: that of the stored history, and that of the changed one.
	base *statev1.SavedState
	// old is the replay of the instance as it is stored, and best that of the changed history, in the best order that was found.
	old, best *replayResult
	// Refused is the error for the sender if the late step that has led to the revision names no target state, and its action leads to
	// several at its rank. Such a revision cannot be committed.
	Refused *refusal.Error
	// MissingReason says why a step is missing, if the news of that step has led to the revision. The caller sets it, so that the reports
	// of withdrawn findings can give it.
	MissingReason string
	// searchChangedState is set if the search for a better order has left something to store, even if no step moves: it has changed how
	// much work the instance may still spend on searches (its credit), or may have changed which faults are undecided.
	searchChangedState bool
}

// ChangesNothing reports whether the revision need not be committed: all steps keep their ranks, and the search for a better order has
// changed neither the instance's budget for searches nor its undecided faults.
func (v *HistoryRevision) ChangesNothing() bool {
	sameOrder := slices.Equal(v.old.requests, v.best.requests) && v.old.rec.Live.OrderUnknown == v.best.rec.Live.OrderUnknown
	return sameOrder && !v.searchChangedState
}

// ClearsFault reports whether the revised history has fewer faults than the stored one.
func (v *HistoryRevision) ClearsFault(level uint32) bool {
	return v.Refused == nil && len(v.best.faults(v.version, level)) < len(v.old.faults(v.version, level))
}

// AddsNothing reports whether the newly arrived step seq turns out to be no step at its rank, as when its record in a source only names the
// state that the instance had then.
func (v *HistoryRevision) AddsNothing(seq uint64) bool {
	h := &v.best.rec.Live.History
	i := slices.IndexFunc(v.best.requests, func(e ownAndImpliedSeq) bool { return e.seq == seq })
	return h.At(seq).Kind == StepSetAside && v.best.requests[i].impliedSeq == 0
}

// StepBefore returns the sequence number of the step that precedes the step seq in the revised history.
func (v *HistoryRevision) StepBefore(seq uint64) uint64 { return v.best.rec.Live.History.Before(seq) }

// A revisionTrigger is the change to an instance that has led to a revision. It decides which faults are searched again, and with what
// budget.
type revisionTrigger struct {
	// rank is the lowest rank of a step that the change to the instance may affect.
	rank uint64
	// byEvidence is set if the revision is for new evidence about the past: a late step, a second report of a stored step, or a missing
	// step. byTimer is set if a deadline has passed, and byPause if the instance has had no step for a while. If none is set, a step has
	// come in order.
	byEvidence, byTimer, byPause bool
}

// byStep reports whether the trigger is a step or the news of a missing step, and not the passing of time.
func (c revisionTrigger) byStep() bool { return !c.byTimer && !c.byPause }

// An orderSearch looks for an order of an instance's steps that has fewer faults. It has the requests of a draft after one saved state, and
// the best order of them that is known so far, and can replay them in any other order. An order is written as a list of the requests'
// indexes in the order of arrival.
//
// The best order begins as that by version and time. It is only ever replaced by an order that has some of the same faults and no others.
// If pack arrives before pay and is dated 20 ms before it, the order by time is [0, 1], and pack is forbidden. If two services have dated
// them, the order [1, 0] fits the evidence too. It has no fault, and becomes the best order.
type orderSearch struct {
	HistoryRevision
	judge *Judge
	// rec is the record with the instance as it is stored, and draft is a copy of the instance with the changed history.
	rec   *InstanceRecord
	draft *Instance
	// beginning has the first step of the instance if the search replays the whole history, and is empty otherwise. That step always stays
	// first. requests has the other requests after the saved state, whose order may change. They are in the order of arrival.
	beginning, requests []ownAndImpliedSeq
	// steps has the order evidence of each request that may move, in the order of arrival. Each also has the flags (timeline.Choice) that
	// say how the best order so far moves it away from the rank that its time gives it.
	steps []timeline.Step
	// faults has the faults of the best order so far. replays counts the whole orders that the search has tried, to limit its work.
	faults  []faultKey
	replays int
	// byTime is the order by version and time, in which no step is ranked against its time. It lists the requests by their indexes in the
	// order of arrival.
	byTime []int
	// missed has the deadlines that the instance has missed in its stored order, including those about which an earlier search gave up.
	missed []faultKey
	// undecided has the faults that the search could neither avoid nor prove within its budget. Once they are listed here, a replay makes
	// possible deviations of them, and no findings.
	undecided []faultKey
	// excused has the faults that a missing step excuses in the order by version and time.
	excused excusedFaults
	// gaveUp is set if the legacy search, which tries swaps of close steps (trySwaps), has stopped at the limit on its work.
	gaveUp bool
}

// newOrderSearch begins a search for a better order from the saved state base. It replays the instance as rec stores it, and then the draft
// in the order by version and time. It returns nil if the first replay shows that the steps after base cannot be judged again.
func newOrderSearch(j *Judge, rec *InstanceRecord, version *SpecVersionState, draft *Instance, base *statev1.SavedState) *orderSearch {
	was := rec.Live
	o := &orderSearch{HistoryRevision: HistoryRevision{version: version, base: base}, judge: j, rec: rec, draft: draft}
	if was.Adopted && base == beforeFirstStep { // an adoption cannot be replayed, so its findings come from the history
		o.old = j.replayAdopted(rec, version)
	} else {
		o.old = j.replayAsStored(rec, version, base)
	}
	if o.old == nil || o.old.refused != nil {
		return nil
	}
	if AnyOverdue(was.Rules) {
		j.expireInReplay(o.old, version, func(d *statev1.RuleDeadline, _ *typesv1.Finding) bool { return findOverdue(was.Rules, d) != nil })
	}
	mayDiffer := FirstSeqAfter(base) <= was.Migrated || j.timeWasSetBack(was, FirstSeqAfter(base))
	if mayDiffer && !o.reproducesHistory() {
		return nil
	}
	if was.Missing.AnyMerged() && o.losesAFinding() {
		return nil
	}
	if j.Entry.Level >= feature.Bounds && was.mayLackSteps() {
		o.useStoredFindings()
	}
	o.missed = o.missedDeadlines()
	o.requests = draft.requestsAfter(base, j.Entry.Level)
	slices.SortFunc(o.requests, func(a, b ownAndImpliedSeq) int { return draft.compareArrivals(a.seq, b.seq) })
	if base == beforeFirstStep {
		o.beginning, o.requests = o.requests[:1], o.requests[1:]
	}
	o.steps = make([]timeline.Step, len(o.requests))
	for i, e := range o.requests {
		o.steps[i] = draft.History.At(e.seq).TimelineStep(e.seq, version.TimeSettings.Tolerance)
		o.steps[i].Choice &^= timeline.AgainstTimes
	}
	o.byTime = timeline.Arrange(o.steps)
	o.best = o.replay(o.steps, o.byTime)
	if o.best.refused == nil {
		o.faults = o.faultsOf(o.best)
	}
	return o
}

// replay judges the draft in one order, and lets the deadlines pass that the shard's timers have reported. arranged is that order, as a
// list of indexes into steps. Each element of steps has the flags (timeline.Choice) to store with its step, which say how it is moved away
// from its time; they must agree with that order.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replayResult {
	o.replays++
	requests := append(make([]ownAndImpliedSeq, 0, len(o.requests)+1), o.beginning...)
	for _, i := range arranged {
		requests = append(requests, o.requests[i])
	}
	r := o.beginReplay(steps, requests)
	r.takeAll()
	o.expireAsBefore(r.replayResult)
	return r.replayResult
}

// beginReplay returns a replayer that is ready to judge requests, in the given order, in a copy of the search's draft. steps supplies the
// flags (timeline.Choice) that say how each step is moved away from its time. The copy forgets which faults of these steps earlier searches
// left undecided, and gets those that this search has given up on.
func (o *orderSearch) beginReplay(steps []timeline.Step, requests []ownAndImpliedSeq) *replayer {
	r := newReplayer(o.judge, o.rec, o.version, o.draft, o.base, requests)
	r.excused = o.excused
	for i := range steps {
		st := r.in.History.At(steps[i].Seq)
		st.setChoice(steps[i].Choice)
		st.setUndecided(steps[i].Seq, o.undecided)
	}
	return r
}

// rearranged returns a copy of the search with a new best order, which package reorder has found. arranged is the previous best order, as
// indexes of the search's requests, and the parameter order is the new one, as indexes into arranged. The steps that others have overtaken
// are flagged as ranked later than their times say.
func (o *orderSearch) rearranged(arranged, order []int) *orderSearch {
	next, list := *o, make([]int, len(order))
	for rank, i := range order {
		list[rank] = arranged[i]
	}
	next.steps = slices.Clone(o.steps)
	for _, i := range timeline.Passed(list, arranged) {
		next.steps[i].Choice |= timeline.Overtaken
	}
	next.best = next.replay(next.steps, list)
	next.faults = next.faultsOf(next.best)
	return &next
}

// arrangement returns the order in which the replay r has judged the search's requests, as a list of their indexes in the order of arrival.
// It leaves out the instance's beginning.
func (o *orderSearch) arrangement(r *replayResult) (list []int) {
	for _, e := range r.requests[len(o.beginning):] {
		list = append(list, slices.IndexFunc(o.requests, func(own ownAndImpliedSeq) bool { return own.seq == e.seq }))
	}
	return list
}

// faultsOf returns the faults of the replay r. If the stored instance has missed a deadline and the draft has no new step, they include the
// deadlines that are past due in the order of r, and that the shard's timers would report next. Otherwise each report of a deadline would
// make the other order look better, and the instance would switch between two orders for ever.
func (o *orderSearch) faultsOf(r *replayResult) []faultKey {
	list, j, in := r.faults(o.version, o.judge.Entry.Level), o.judge, r.rec.Live
	if !o.rec.Live.ReportedOverdue() || o.draft.Seq != o.rec.Live.Seq {
		return list
	}
	if len(in.Rules.GetDeadlines()) > 0 {
		o.version.RuleSet.ExpireIf(in.Rules, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
			if d.Due < j.Entry.Now {
				list = append(list, faultOf(f))
			}
			return false
		})
	}
	j.BeginTimeout(o.version, in)
	if _, over := j.PastDeadline(TimeoutDeadline, in, j.Entry.Now); over {
		list = append(list, timeoutFault(in.Latest()))
	}
	return list
}

// refusedRevision returns the result of a search whose first replay of the draft has ended early, at a step whose transition cannot be
// derived at its rank. If that step is the newly arrived one, the result is a revision with only the error. For a stored step it is nil.
func (o *orderSearch) refusedRevision() *HistoryRevision {
	if o.best.refusedSeq <= o.rec.Live.Seq {
		return nil
	}
	return &HistoryRevision{Refused: o.best.refused}
}

// reproducesHistory reports whether replaying the stored instance gives just the verdicts and findings that its history has, although a
// migration has changed its version, or a restore its times, since they were made. Only then does the difference between that replay and
// one of another order say what to withdraw.
func (o *orderSearch) reproducesHistory() bool {
	was, again := o.rec.Live, o.old.rec.Live
	notWithdrawn := func(st *Step) (list []faultKey) {
		for _, f := range st.Findings.List() {
			if !f.Withdrawn && !standsForExcusedFault(f) {
				list = append(list, faultOf(f))
			}
		}
		return list
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.History.At(seq), again.History.At(seq)
		stored, found := notWithdrawn(a), notWithdrawn(b)
		if !o.version.sameVerdict(a, b) || a.MissedTransitionTimeout() != b.MissedTransitionTimeout() || len(stored) != len(found) || !subset(stored, found) {
			return false
		}
	}
	replaced := func(d *statev1.RuleDeadline) bool { return d.Unreported || len(d.Earlier) > 0 }
	sameUnknowns := was.Rules.GetIncomplete() == again.Rules.GetIncomplete() && proto.Equal(was.Rules.GetPartial(), again.Rules.GetPartial())
	return sameUnknowns && proto.Equal(was.Rules.GetRecall(), again.Rules.GetRecall()) && !slices.ContainsFunc(was.Rules.GetDeadlines(), replaced)
}

// losesAFinding reports whether replaying the stored instance excuses a fault that its history holds against it. That can happen after an
// instance with too many missing steps has merged two of them into one, which seems to explain more. Such a replay must not be used.
func (o *orderSearch) losesAFinding() bool {
	was, again := o.rec.Live, o.old.rec.Live
	isLost := func(f *typesv1.Finding) bool {
		return isHeldAgainstInstance(f) && again.storedFinding(faultOf(f)) == nil
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.History.At(seq), again.History.At(seq)
		if o.version.forbids(a) && b.Excused() || slices.ContainsFunc(a.Findings.List(), isLost) {
			return true
		}
	}
	return false
}

// useStoredFindings makes the search's replay of the stored instance agree with the stored history, from which it may differ if the
// instance has missing or unseen steps. The replay gets the history's findings of broken rules in place of its own, and loses the missed
// deadlines that the history has excused. It also gets the missed deadlines that only the replay has excused: the timers judge a deadline
// when it passes, but a replay judges it at a later step, when more may be in doubt. A revision then counts the difference from what was
// really counted.
func (o *orderSearch) useStoredFindings() {
	was := o.rec.Live
	o.old.findings = slices.DeleteFunc(o.old.findings, func(f replayFinding) bool { return f.Kind == rules.Broken || was.hasExcusedDeadline(f.faultKey) })
	for seq := range was.stepsAfter(o.base) {
		for _, f := range was.History.At(seq).Findings.List() {
			if f.Kind == rules.Broken && isHeldAgainstInstance(f) && !f.ExistingRows {
				o.old.findings = append(o.old.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
			}
		}
	}
	if o.judge.Entry.Level < feature.CountedDeadlines {
		return
	}
	for _, missed := range o.old.excusedDeadlines {
		if f := was.storedFinding(missed); f != nil && isHeldAgainstInstance(f) && o.old.netCount(missed, false) == 0 {
			o.old.findings = append(o.old.findings, replayFinding{Finding: f, faultKey: missed})
		}
	}
}

// overrulesEarlierVersion reports whether the search's best order forbids a step from before a migration, although the version that the
// instance had then allows it. The caller must then discard the revision.
func (o *orderSearch) overrulesEarlierVersion() bool {
	h := &o.best.rec.Live.History
	for seq := max(FirstSeqAfter(o.base), h.First); seq <= o.rec.Live.Migrated; seq++ {
		st := h.At(seq)
		if !o.version.forbids(st) || !h.comesAfter(o.base, seq) {
			continue
		}
		earlier, _ := o.judge.VersionSpansOf(o.rec).At(seq, o.version, nil)
		if earlier.Retired || o.version.allowsByName(*st.T) {
			continue
		}
		if earlier.allowsByName(*st.T) || !st.HasFlag(NamedState) && o.judge.wouldMove(earlier, *st.T) {
			return true
		}
	}
	return false
}

// tryTransactionOrders tries to avoid faults by reordering the steps within each database transaction that has one, the newest transaction
// first. These steps happened at once, so the result still counts as the order by version and time, and leaves no possible deviation.
//
// It moves only the steps that keep the instance's state, or were read from another stream than the first, to the beginning of their
// transaction or to its end. They go to the end only if one of them is at fault itself: otherwise the move would hide from a rule what the
// transaction has written.
func (o *orderSearch) tryTransactionOrders() {
	if len(o.faults) == 0 {
		return
	}
	for _, transaction := range slices.Backward(timeline.Transactions(o.steps, timeline.Arrange(o.steps))) {
		var keepers []int
		first := o.draft.History.At(o.steps[slices.Min(transaction)].Seq)
		for _, i := range transaction {
			st := o.draft.History.At(o.steps[i].Seq)
			if st.inOtherStream(&first.OrderEvidence) || o.version.keepsState(st.requestedTransition()) {
				keepers = append(keepers, i)
			}
		}
		if !slices.ContainsFunc(transaction, o.atFault) || len(keepers) == len(transaction) {
			continue
		}
		for _, choice := range []timeline.Choice{0, timeline.First, timeline.Last} {
			if choice != timeline.Last || slices.ContainsFunc(keepers, o.atFault) {
				o.tryChoices(keepers, func(timeline.Choice) timeline.Choice { return choice })
			}
		}
	}
}

// maxChoiceReplays limits the work that one search spends on orders in which it has moved chosen steps, as within a transaction. Once the
// search has tried this many whole orders, it tries no more of these.
const maxChoiceReplays = 12

// tryChoices tries one other order, in which the steps with the given indexes (in the order of arrival) are moved. The function change
// gives each of them new flags (timeline.Choice), such as "first in its transaction", from which the order follows. That order becomes the
// search's best one if it has only some of the best order's faults, and no others.
func (o *orderSearch) tryChoices(indexes []int, change func(timeline.Choice) timeline.Choice) {
	if len(o.faults) == 0 || o.replays >= maxChoiceReplays {
		return
	}
	steps, changed := slices.Clone(o.steps), false
	for _, i := range indexes {
		steps[i].Choice = change(steps[i].Choice)
		changed = changed || steps[i].Choice != o.steps[i].Choice
	}
	if !changed {
		return
	}
	arranged := timeline.Arrange(steps)
	if !timeline.Tolerated(steps, arranged, o.byTime) {
		o.replays++
		return
	}
	r := o.replay(steps, arranged)
	if r.refused != nil {
		return
	}
	if faults := o.faultsOf(r); o.improves(faults) {
		o.best, o.steps, o.faults = r, steps, faults
	}
}

// atFault reports whether a request has a fault in the search's best order so far. i is its index in the order of arrival.
func (o *orderSearch) atFault(i int) bool {
	return slices.ContainsFunc(o.faults, func(f faultKey) bool { return f.seq == o.steps[i].Seq })
}

// improves reports whether an order with the given faults is better than the search's best order so far: it has fewer faults, and no new
// one.
func (o *orderSearch) improves(faults []faultKey) bool {
	return len(faults) < len(o.faults) && subset(faults, o.faults)
}

// The methods below decide which deadlines an instance has missed in another order of its steps. Only the shard's timers know how far time
// has come, so a replay lets a deadline pass only if the same or a matching one has passed for the instance as it is stored.

// expireAsBefore lets those running deadlines of the replay r pass that have already passed for the instance as it is stored.
func (o *orderSearch) expireAsBefore(r *replayResult) {
	if o.judge.Entry.Level >= feature.OneStep {
		o.excuseAsBefore(r)
	}
	if len(o.missed) == 0 {
		return
	}
	countsAsMissed := o.countsAsMissed
	if o.judge.Entry.Level < feature.Search {
		countsAsMissed = o.legacyCountsAsMissed
	}
	o.judge.expireInReplay(r, o.version, countsAsMissed)
}

// missedDeadlines returns the deadlines that the instance has missed in its stored order, among the steps that the search replays. It
// includes those about which an earlier search gave up.
func (o *orderSearch) missedDeadlines() (list []faultKey) {
	for _, f := range o.old.findings {
		if f.isDeadline() && o.old.netCount(f.faultKey, false) > 0 {
			list = append(list, f.faultKey)
		}
	}
	for _, e := range o.old.requests {
		for _, u := range o.rec.Live.History.At(e.seq).Extra.GetUndecided() {
			if f := undecidedFault(e.seq, u); f.isDeadline() {
				list = append(list, f)
			}
		}
	}
	return list
}

// countsAsMissed reports whether d, a running deadline of a replay, is one that the instance as it is stored has missed, although another
// step may have opened it in the replayed order. f is the finding that missing d would give. Without this match, any order would look
// better than the one whose deadline the shard's timers have just reported. A deadline that still runs for the stored instance does not
// count: only the timers may end it.
func (o *orderSearch) countsAsMissed(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
	own := faultOf(f)
	if o.old.netCount(own, false) > 0 {
		return true
	}
	mayBeReopened := o.draft.Seq != o.rec.Live.Seq && !slices.Contains(o.missed, own)
	return o.isOver(d) && !mayBeReopened && slices.ContainsFunc(o.missed, own.matches)
}

// isOver reports whether the deadline d of a replay is past due, and no deadline of the same rule and key still runs for the instance as it
// is stored.
func (o *orderSearch) isOver(d *statev1.RuleDeadline) bool {
	runs := func(other *statev1.RuleDeadline) bool {
		return other.Rule == d.Rule && other.Key == d.Key && !other.Overdue
	}
	return d.Due < o.judge.Entry.Now && !slices.ContainsFunc(o.rec.Live.Rules.GetDeadlines(), runs)
}

// excuseAsBefore ends those running deadlines of the replay r that have already passed for the instance as it is stored, and that a missing
// step still excuses. Otherwise each replay would open them again, and the shard's timers would have to handle them once more.
func (o *orderSearch) excuseAsBefore(r *replayResult) {
	was, x := o.rec.Live, FaultExcuser{o.judge, o.version, r.rec.Key, r.rec.Live}
	if !was.Possible.GetExcused() || len(x.In.Missing) == 0 {
		return
	}
	o.judge.expireInReplay(r, o.version, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		name := possible.OfFinding(f)
		name.Reason = x.In.Missing.Reason()
		return o.isOver(d) && was.PossibleDeviations().Covers(name) && x.mayHaveMetDeadline(f)
	})
	o.excuseTimeoutAsBefore(r, x)
}

// excuseTimeoutAsBefore makes the replay r excuse the transition timeout after its latest step, if that timeout has passed, and a missing
// step has excused it for the instance as it is stored. x decides about excuses for the replay's copy of the instance.
func (o *orderSearch) excuseTimeoutAsBefore(r *replayResult, x FaultExcuser) {
	was, seq := o.rec.Live, x.In.Latest()
	if r.refused != nil || o.version.TimeSettings.Timeout == 0 || seq != was.Latest() {
		return
	}
	if !was.History.Has(seq) {
		return
	}
	before, last := was.History.At(seq), x.In.History.At(seq)
	isLost := before.hasExcuse(true) && !last.hasExcuse(true) && !last.TimedOut && last.T.To == before.T.To
	if due := o.version.TimeoutDueAfter(last); isLost && due < o.judge.Entry.Now {
		o.judge.replaying = r
		x.excusesTimeout(seq, due)
		o.judge.replaying = nil
	}
}

// findOverdue returns the missed deadline in a rule state that has the same rule, key and opening step as d, or nil.
func findOverdue(state *statev1.RuleState, d *statev1.RuleDeadline) *statev1.RuleDeadline {
	for _, o := range state.GetDeadlines() {
		if o.Overdue && o.Rule == d.Rule && o.Key == d.Key && o.Seq == d.Seq {
			return o
		}
	}
	return nil
}
