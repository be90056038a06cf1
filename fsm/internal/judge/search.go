package judge

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A HistoryRevision is an instance as it would be with a changed history, together with what it takes to correct the counts. Nothing
// changes until Judge.CommitRevision, and the instance must not change before that.
//
// Unless Refused is set, it has two replays from the same saved state. If pay arrives after pack but happened before it, old has the
// forbidden pack, and best has pay and pack without a fault. Committing withdraws what only old has, and counts what only best has.
type HistoryRevision struct {
	version *SpecVersionState
	// base is the saved state at which both replays begin.
	base *statev1.SavedState
	// old is the replay of the instance as it is stored, and best that of the changed history, in the best order that was found.
	old, best *replayResult
	// Refused is set if the new step names no state, and its action leads to several at its rank. Such a revision cannot be committed.
	Refused *refusal.Error
	// MissingReason says why a step is missing, if the news of that has led to the revision. The caller sets it, for the withdrawals.
	MissingReason string
	// searchChangedState is set if the search has changed the instance's credit, or may have changed which faults are undecided.
	searchChangedState bool
}

// ChangesNothing reports whether the revision need not be committed: all steps keep their ranks, and the search has left nothing to store.
func (v *HistoryRevision) ChangesNothing() bool {
	sameOrder := slices.Equal(v.old.requests, v.best.requests) && v.old.rec.Live.OrderUnknown == v.best.rec.Live.OrderUnknown
	return sameOrder && !v.searchChangedState
}

// AddsNothing reports whether the new step seq turns out to be no step at its rank, as when its record only names the state that the
// instance had then.
func (v *HistoryRevision) AddsNothing(seq uint64) bool {
	h := &v.best.rec.Live.History
	i := slices.IndexFunc(v.best.requests, func(e requestSeqs) bool { return e.seq == seq })
	return h.At(seq).Kind == StepSetAside && v.best.requests[i].impliedSeq == 0
}

// A revisionTrigger is the change to an instance that has led to a revision. It decides which faults are searched again, and with what
// budget.
type revisionTrigger struct {
	// rank is the lowest rank that the change touches.
	rank uint64
	// byEvidence is set for a late step, a same-event step or a missing step, byTimer for a deadline that has passed, and byPause if
	// nothing has changed for a while. If none is set, a step has come in order.
	byEvidence, byTimer, byPause bool
}

// byStep reports whether the trigger is a step or the news of a missing step, and not the passing of time.
func (c revisionTrigger) byStep() bool { return !c.byTimer && !c.byPause }

// An orderSearch has the requests of a draft after one saved state, and the best order of them that is known so far. It can replay them in
// any other order. An order is written as an arrangement: a list of indexes into requests and steps.
//
// The best order begins as that by version and time. It is only ever replaced by an order that has some of the same faults and no others.
// If pack arrives before pay and is dated 20 ms before it, byTime is [0, 1], and pack is forbidden. If two services have dated them, the
// arrangement [1, 0] fits the evidence too. It has no fault, and becomes the best order.
type orderSearch struct {
	HistoryRevision
	judge *Judge
	// rec has the instance as it is stored, and draft is the instance with the changed history.
	rec   *InstanceRecord
	draft *Instance
	// beginning has the first step of the instance if the replays judge it, and is empty otherwise. It always stays first. requests has the
	// other requests, in the order of arrival.
	beginning, requests []requestSeqs
	// steps has the evidence of each element of requests, with the timeline.Choice that it has in the best order.
	steps []timeline.Step
	// faults has the faults of the best order, and replays counts the orders that were tried.
	faults  []faultKey
	replays int
	// byTime is the arrangement by version and time, in which no step is ranked against its time.
	byTime []int
	// missed has the deadlines that the stored instance has missed, including the undecided ones.
	missed []faultKey
	// undecided has the faults about which the search has given up. Further replays make possible deviations of them.
	undecided []faultKey
	// gaveUp is set if trySwaps, the legacy search, has reached its limit.
	gaveUp bool
}

// newOrderSearch begins a search from the saved state base. It replays the stored instance of rec, and then the draft in the order by
// version and time. It returns nil if the first replay shows that the steps after base cannot be judged again.
func newOrderSearch(j *Judge, rec *InstanceRecord, version *SpecVersionState, draft *Instance, base *statev1.SavedState) *orderSearch {
	was := rec.Live
	o := &orderSearch{HistoryRevision: HistoryRevision{version: version, base: base}, judge: j, rec: rec, draft: draft}
	if was.Adopted && base == beforeFirstStep { // only the history tells what its adoption has found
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
	slices.SortFunc(o.requests, func(a, b requestSeqs) int { return draft.compareArrivals(a.seq, b.seq) })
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

// replay judges the draft in an arrangement, and lets the deadlines pass that the timers have reported. steps has the timeline.Choice to
// store with each step, which must agree with the arrangement.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replayResult {
	o.replays++
	requests := append(make([]requestSeqs, 0, len(o.requests)+1), o.beginning...)
	for _, i := range arranged {
		requests = append(requests, o.requests[i])
	}
	r := o.beginReplay(steps, requests)
	r.takeAll()
	o.expireAsBefore(r.replayResult)
	return r.replayResult
}

// beginReplay returns a replayer that is ready to judge requests in a copy of the draft. Each step of the copy gets its timeline.Choice
// from steps, and keeps no undecided faults but those in orderSearch.undecided.
func (o *orderSearch) beginReplay(steps []timeline.Step, requests []requestSeqs) *replayer {
	r := newReplayer(o.judge, o.rec, o.version, o.draft, o.base, requests)
	for i := range steps {
		st := r.in.History.At(steps[i].Seq)
		st.setChoice(steps[i].Choice)
		st.setUndecided(steps[i].Seq, o.undecided)
	}
	return r
}

// rearranged returns a copy of the search with a new best order, which package reorder has found. order has indexes into the arrangement
// arranged. The steps that others have passed are flagged as ranked against their times.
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

// arrangement returns the order of the replay r, as indexes into orderSearch.requests.
func (o *orderSearch) arrangement(r *replayResult) (list []int) {
	for _, e := range r.requests[len(o.beginning):] {
		list = append(list, slices.IndexFunc(o.requests, func(own requestSeqs) bool { return own.seq == e.seq }))
	}
	return list
}

// faultsOf returns the faults of the replay r. For an overdue instance without a new step, they include the deadlines that the timers would
// report next in that order. Otherwise each report would make the other order look better, without an end.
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

// refusedRevision returns the result for a draft whose replay by time has ended at a refused step. That is a revision with the refusal if
// the step is the new one, and nil if it is a stored one.
func (o *orderSearch) refusedRevision() *HistoryRevision {
	if o.best.refusedSeq <= o.rec.Live.Seq {
		return nil
	}
	return &HistoryRevision{Refused: o.best.refused}
}

// reproducesHistory reports whether the replay of the stored instance finds just what its history has, although a migration or a restore
// has changed the version or the times since. Only then does the difference between two replays say what to withdraw.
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

// losesAFinding reports whether the replay of the stored instance excuses a fault that its history holds against it. That can happen after
// entries of missing steps were merged, and such a replay must not be used.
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

// useStoredFindings corrects the replay of the stored instance by its history, from which a replay may differ if steps are missing. The
// replay gets the broken rules of the history, and loses the deadlines that the history has excused. A revision then counts the difference
// from what was really counted.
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
}

// overrulesEarlierVersion reports whether the best order forbids a step from before a migration, although the version of the step's time
// allows it. Such a revision is dropped.
func (o *orderSearch) overrulesEarlierVersion() bool {
	h := &o.best.rec.Live.History
	for seq := max(FirstSeqAfter(o.base), h.First); seq <= o.rec.Live.Migrated; seq++ {
		st := h.At(seq)
		if !o.version.forbids(st) || !h.comesAfter(o.base, seq) {
			continue
		}
		earlier, _ := o.judge.VersionSpansOf(o.rec).At(seq, o.version, nil)
		if !earlier.Retired && earlier.allowsByName(*st.T) && !o.version.allowsByName(*st.T) {
			return true
		}
	}
	return false
}

// tryTransactionOrders sorts the steps within each faulty database transaction so that they fit, the newest transaction first. These steps
// happened at once, so the result still counts as the order by version and time, and leaves no possible deviation.
//
// It tries the steps that keep the state at the beginning of their transaction, and at its end. They go to the end only for a fault of
// their own: otherwise they would hide from a rule what its transaction has written.
func (o *orderSearch) tryTransactionOrders() {
	if len(o.faults) == 0 {
		return
	}
	for _, transaction := range slices.Backward(timeline.Transactions(o.steps, timeline.Arrange(o.steps))) {
		var keepers []int
		for _, i := range transaction {
			if o.version.keepsState(o.draft.History.At(o.steps[i].Seq).requestedTransition()) {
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

// maxChoiceReplays is the number of orders of one search after which orderSearch.tryChoices tries no more.
const maxChoiceReplays = 12

// tryChoices applies change to the timeline.Choice of the steps with the given indexes, and replays the order that follows from that. The
// order becomes the best one if it has only some of the best order's faults, and no others.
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

// atFault reports whether the best order has a fault at orderSearch.steps[i].
func (o *orderSearch) atFault(i int) bool {
	return slices.ContainsFunc(o.faults, func(f faultKey) bool { return f.seq == o.steps[i].Seq })
}

// improves reports whether an order with the given faults is better than the best order: it has fewer faults, and no new one.
func (o *orderSearch) improves(faults []faultKey) bool {
	return len(faults) < len(o.faults) && subset(faults, o.faults)
}

// The methods below decide which deadlines an instance has missed in another order. Only the timers know how far time has come, so a replay
// lets a deadline pass only if its like has passed for the stored instance.

// expireAsBefore lets those running deadlines of the replay r pass that have passed for the stored instance.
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

// missedDeadlines returns the deadlines that have passed in the replay of the stored instance, or that are undecided there.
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

// countsAsMissed reports whether the running deadline d of a replay, whose finding would be f, is one that the stored instance has missed,
// although another step may have opened it in this order. Otherwise each order would look better than the one whose deadline the timers
// have just reported. Only the timers may end a deadline that still runs for the stored instance.
func (o *orderSearch) countsAsMissed(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
	own := faultOf(f)
	if o.old.netCount(own, false) > 0 {
		return true
	}
	mayBeReopened := o.draft.Seq != o.rec.Live.Seq && !slices.Contains(o.missed, own)
	return o.isOver(d) && !mayBeReopened && slices.ContainsFunc(o.missed, own.matches)
}

// isOver reports whether the deadline d of a replay is past due, and no deadline of the same rule and key still runs for the stored
// instance.
func (o *orderSearch) isOver(d *statev1.RuleDeadline) bool {
	runs := func(other *statev1.RuleDeadline) bool {
		return other.Rule == d.Rule && other.Key == d.Key && !other.Overdue
	}
	return d.Due < o.judge.Entry.Now && !slices.ContainsFunc(o.rec.Live.Rules.GetDeadlines(), runs)
}

// excuseAsBefore ends those running deadlines of the replay r that have passed for the stored instance, and that a missing step still
// excuses. Otherwise each replay would give them back to the timers.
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

// excuseTimeoutAsBefore excuses the transition timeout after the latest step of the replay r again, if it has passed and a missing step has
// excused it for the stored instance. x is the excuser for the replay's instance.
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

// findOverdue returns the overdue deadline in state that has the same rule, key and opening step as d, or nil.
func findOverdue(state *statev1.RuleState, d *statev1.RuleDeadline) *statev1.RuleDeadline {
	for _, o := range state.GetDeadlines() {
		if o.Overdue && o.Rule == d.Rule && o.Key == d.Key && o.Seq == d.Seq {
			return o
		}
	}
	return nil
}
