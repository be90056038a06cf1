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

// HistoryRevision is an instance as it would be with a changed history. Nothing is changed until Shard.commitRevision.
type HistoryRevision struct {
	version *SpecVersionState
	base    *statev1.SavedState
	// old is the replay of the instance as it is, and best that of the changed history.
	old, best *replayResult
	// Refused is set if the new step names no state, and its action leads to several at its place.
	Refused *refusal.Error
	// Missing is the reason of the mark that has led to the revision, if one has.
	Missing string
	// searched is set if a search has changed what is undecided, or what it has left of its savings.
	searched bool
}

// ChangesNothing reports whether a revision leaves all steps where they are, and as they are.
func (v *HistoryRevision) ChangesNothing() bool {
	sameOrder := slices.Equal(v.old.requests, v.best.requests) && v.old.rec.Live.OrderUnknown == v.best.rec.Live.OrderUnknown
	return sameOrder && !v.searched
}

// AddsNothing reports whether the request for a new step turns out to be no step at its place.
func (v *HistoryRevision) AddsNothing(seq uint64) bool {
	h := &v.best.rec.Live.History
	i := slices.IndexFunc(v.best.requests, func(e historyRequest) bool { return e.seq == seq })
	return h.At(seq).Kind == StepSetAside && v.best.requests[i].impliedSeq == 0
}

// Most faults need no search. An earlier step has settled them, or they are plainly faults in any order. The others are open.

// A revisionCause is the change that has led to a revision.
type revisionCause struct {
	// rank is the first place that it touches.
	rank uint64
	// ofEvidence is set for a late step, a twin or a mark, ofTimer for a deadline that has passed, and ofPause if nothing has changed for
	// a while. Otherwise a step has come in order.
	ofEvidence, ofTimer, ofPause bool
}

// isOfStep reports whether a step or a mark has come.
func (c revisionCause) isOfStep() bool { return !c.ofTimer && !c.ofPause }

// orderSearch has the steps of a draft after a saved state, and the best order of them so far.
type orderSearch struct {
	HistoryRevision
	judge *Judge
	rec   *InstanceRecord
	draft *Instance
	// begins has the first step of the instance, if the replays judge it. events has the others in the order of arrival, and
	// steps their evidence, with the choices of best.
	begins, requests []historyRequest
	steps            []timeline.Step
	// faults are those of best.
	faults  []faultKey
	replays int
	// byTime is the arrangement of steps in which none keeps the order of arrival.
	byTime []int
	// missed has the deadlines that the instance has missed as it is.
	missed []faultKey
	// undecided has the faults that replays excuse.
	undecided []faultKey
	// gaveUp is set if trySwaps has reached its limit.
	gaveUp bool
}

// newOrderSearch replays the instance as it is, and the draft in the order by time. It returns nil if the first shows that the steps after
// the saved state cannot be judged again.
func newOrderSearch(s *Judge, rec *InstanceRecord, version *SpecVersionState, draft *Instance, base *statev1.SavedState) *orderSearch {
	was := rec.Live
	o := &orderSearch{HistoryRevision: HistoryRevision{version: version, base: base}, judge: s, rec: rec, draft: draft}
	if was.Adopted && base == beforeFirstStep { // only the history tells what its adoption has found
		o.old = s.replayAdopted(rec, version)
	} else {
		o.old = s.replayAsItIs(rec, version, base)
	}
	if o.old == nil || o.old.refused != nil {
		return nil
	}
	if AnyOverdue(was.Rules) {
		s.expireLike(o.old, version, func(d *statev1.RuleDeadline, _ *typesv1.Finding) bool { return overdueLike(was.Rules, d) != nil })
	}
	mayDiffer := FirstSeqAfter(base) <= was.Migrated || s.wasSetBack(was, FirstSeqAfter(base))
	if mayDiffer && !o.reproduces() {
		return nil
	}
	if was.Missing.AnyMerged() && o.losesAFinding() {
		return nil
	}
	if s.Entry.Level >= feature.Bounds && was.mayLackSteps() {
		o.followHistory()
	}
	o.missed = o.missedDeadlines()
	o.requests = draft.requestsAfter(base, s.Entry.Level)
	slices.SortFunc(o.requests, func(a, b historyRequest) int { return draft.compareArrivals(a.seq, b.seq) })
	if base == beforeFirstStep {
		o.begins, o.requests = o.requests[:1], o.requests[1:]
	}
	o.steps = make([]timeline.Step, len(o.requests))
	for i, e := range o.requests {
		o.steps[i] = draft.History.At(e.seq).TimelineStep(e.seq, version.AgeLimits.Tolerance)
		o.steps[i].Choice &^= timeline.AgainstTimes
	}
	o.byTime = timeline.Arrange(o.steps)
	o.best = o.replay(o.steps, o.byTime)
	if o.best.refused == nil {
		o.faults = o.faultsOf(o.best)
	}
	return o
}

// replay judges the draft in an arrangement, which follows from the choices of steps.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replayResult {
	o.replays++
	events := append(make([]historyRequest, 0, len(o.requests)+1), o.begins...)
	for _, i := range arranged {
		events = append(events, o.requests[i])
	}
	x := o.beginReplay(steps, events)
	x.takeAll()
	o.expireAsBefore(x.replayResult)
	return x.replayResult
}

// beginReplay begins a replay of the draft in which the steps have some choices, and only those faults are undecided that are now.
func (o *orderSearch) beginReplay(steps []timeline.Step, events []historyRequest) *replayer {
	x := newReplayer(o.judge, o.rec, o.version, o.draft, o.base, events)
	for i := range steps {
		st := x.in.History.At(steps[i].Seq)
		st.choose(steps[i].Choice)
		st.leaveUndecided(steps[i].Seq, o.undecided)
	}
	return x
}

// rearranged returns a search whose best order has the steps of an arrangement in another order.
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

// arrangement returns the indexes of the steps in the order of a replay.
func (o *orderSearch) arrangement(r *replayResult) (list []int) {
	for _, e := range r.requests[len(o.begins):] {
		list = append(list, slices.IndexFunc(o.requests, func(own historyRequest) bool { return own.seq == e.seq }))
	}
	return list
}

// faultsOf returns the faults of an order. For an overdue instance without a new step, they include what the timers would report next.
// Otherwise each report would make the other order look better, without an end.
func (o *orderSearch) faultsOf(r *replayResult) []faultKey {
	list, s, in := r.faults(o.version, o.judge.Entry.Level), o.judge, r.rec.Live
	if !o.rec.Live.ReportedOverdue() || o.draft.Seq != o.rec.Live.Seq {
		return list
	}
	if len(in.Rules.GetDeadlines()) > 0 {
		o.version.RuleSet.ExpireIf(in.Rules, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
			if d.Due < s.Entry.Now {
				list = append(list, faultOf(f))
			}
			return false
		})
	}
	s.BeginTimeout(o.version, in)
	if _, over := s.PastDeadline(TimeoutDeadline, in, s.Entry.Now); over {
		list = append(list, timeoutFault(in.Latest()))
	}
	return list
}

// refusal returns the revision for a draft whose order by time is refused. It is nil unless the new step is to blame.
func (o *orderSearch) refusal() *HistoryRevision {
	if o.best.stuck <= o.rec.Live.Seq {
		return nil
	}
	return &HistoryRevision{Refused: o.best.refused}
}

// reproduces reports whether a replay finds what the history has, although the version or the times have changed. Only then
// does the difference between two replays say what to withdraw.
func (o *orderSearch) reproduces() bool {
	was, again := o.rec.Live, o.old.rec.Live
	standing := func(st *Step) (list []faultKey) {
		for _, f := range st.Findings.List() {
			if !f.Withdrawn && !standsForFinding(f) {
				list = append(list, faultOf(f))
			}
		}
		return list
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.History.At(seq), again.History.At(seq)
		stored, found := standing(a), standing(b)
		if !o.version.sameVerdict(a, b) || a.MissedTransitionTimeout() != b.MissedTransitionTimeout() || len(stored) != len(found) || !subset(stored, found) {
			return false
		}
	}
	replaced := func(d *statev1.RuleDeadline) bool { return d.Unreported || len(d.Earlier) > 0 }
	lacksAlike := was.Rules.GetIncomplete() == again.Rules.GetIncomplete() && proto.Equal(was.Rules.GetPartial(), again.Rules.GetPartial())
	return lacksAlike && proto.Equal(was.Rules.GetRecall(), again.Rules.GetRecall()) && !slices.ContainsFunc(was.Rules.GetDeadlines(), replaced)
}

// losesAFinding reports whether the replay of the instance as it is excuses what the history holds against it.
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

// followHistory gives the replay of the instance as it is the broken rules of the history, and no deadline that the history has
// excused. A revision then counts the difference from what was counted.
func (o *orderSearch) followHistory() {
	was := o.rec.Live
	o.old.findings = slices.DeleteFunc(o.old.findings, func(f replayFinding) bool { return f.Kind == rules.Broken || was.hasExcused(f.faultKey) })
	for seq := range was.stepsAfter(o.base) {
		for _, f := range was.History.At(seq).Findings.List() {
			if f.Kind == rules.Broken && isHeldAgainstInstance(f) && !f.ExistingRows {
				o.old.findings = append(o.old.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
			}
		}
	}
}

// overrulesEarlierVersion reports whether the best order forbids a step before a migration that the version of its time allows.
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

// tryTransactionOrders tries the steps that keep the state at the beginning of their transactions, and at the end. The newest come first.
// They go to the end only for a fault of their own: otherwise they would hide from a rule what its transaction has written.
func (o *orderSearch) tryTransactionOrders() {
	if len(o.faults) == 0 {
		return
	}
	for _, moment := range slices.Backward(timeline.Transactions(o.steps, timeline.Arrange(o.steps))) {
		var keepers []int
		for _, i := range moment {
			if o.version.keepsState(o.draft.History.At(o.steps[i].Seq).asked()) {
				keepers = append(keepers, i)
			}
		}
		if !slices.ContainsFunc(moment, o.atFault) || len(keepers) == len(moment) {
			continue
		}
		for _, choice := range []timeline.Choice{0, timeline.First, timeline.Last} {
			if choice != timeline.Last || slices.ContainsFunc(keepers, o.atFault) {
				o.try(keepers, func(timeline.Choice) timeline.Choice { return choice })
			}
		}
	}
}

// The steps of one transaction are one moment. The plain order has them sorted so that they fit, and that leaves no doubt.

// maxReplays bounds the orders that try replays for one search.
const maxReplays = 12

// try changes the choices of some steps. It keeps the change if the instance then has only some of its faults, and no others.
func (o *orderSearch) try(indexes []int, change func(timeline.Choice) timeline.Choice) {
	if len(o.faults) == 0 || o.replays >= maxReplays {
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

// atFault reports whether the best order has a fault at the step with an index.
func (o *orderSearch) atFault(i int) bool {
	return slices.ContainsFunc(o.faults, func(f faultKey) bool { return f.seq == o.steps[i].Seq })
}

// improves reports whether an order has only some faults of the best one, and no others.
func (o *orderSearch) improves(faults []faultKey) bool {
	return len(faults) < len(o.faults) && subset(faults, o.faults)
}

// This file decides which deadlines an instance has missed in another order. Only the timers know how far time has come.

// expireAsBefore lets those open deadlines of a replay pass that have passed for the instance as it is.
func (o *orderSearch) expireAsBefore(r *replayResult) {
	if o.judge.Entry.Level >= feature.OneStep {
		o.excuseAsBefore(r)
	}
	if len(o.missed) == 0 {
		return
	}
	hasPassed := o.hasPassed
	if o.judge.Entry.Level < feature.Search {
		hasPassed = o.legacyHasPassed
	}
	o.judge.expireLike(r, o.version, hasPassed)
}

// missedDeadlines returns the deadlines that have passed in the replay of the instance as it is, or that are undecided.
func (o *orderSearch) missedDeadlines() (list []faultKey) {
	for _, f := range o.old.findings {
		if f.isOfDeadline() && o.old.net(f.faultKey, false) > 0 {
			list = append(list, f.faultKey)
		}
	}
	for _, e := range o.old.requests {
		for _, u := range o.rec.Live.History.At(e.seq).Extra.GetUndecided() {
			if f := undecidedFault(e.seq, u); f.isOfDeadline() {
				list = append(list, f)
			}
		}
	}
	return list
}

// hasPassed reports whether a deadline is a missed one, although another step may have opened it in this order. Otherwise each order
// would look better than the one whose deadline the timers have just reported. They alone may end a deadline that still runs.
func (o *orderSearch) hasPassed(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
	own := faultOf(f)
	if o.old.net(own, false) > 0 {
		return true
	}
	mayBeReopened := o.draft.Seq != o.rec.Live.Seq && !slices.Contains(o.missed, own)
	return o.isOver(d) && !mayBeReopened && slices.ContainsFunc(o.missed, own.matches)
}

// isOver reports whether a deadline of a replay is due, and none like it runs for the instance as it is.
func (o *orderSearch) isOver(d *statev1.RuleDeadline) bool {
	runs := func(other *statev1.RuleDeadline) bool {
		return other.Rule == d.Rule && other.Key == d.Key && !other.Overdue
	}
	return d.Due < o.judge.Entry.Now && !slices.ContainsFunc(o.rec.Live.Rules.GetDeadlines(), runs)
}

// excuseAsBefore ends those open deadlines of a replay that have passed for the instance as it is, and that a missing step still
// excuses. Otherwise each replay would give them back to the timers.
func (o *orderSearch) excuseAsBefore(r *replayResult) {
	was, x := o.rec.Live, FaultExcuser{o.judge, o.version, r.rec.Key, r.rec.Live}
	if !was.Possible.GetExcused() || len(x.In.Missing) == 0 {
		return
	}
	o.judge.expireLike(r, o.version, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		name := possible.OfFinding(f)
		name.Reason = x.In.Missing.Reason()
		return o.isOver(d) && was.PossibleDeviations().Covers(name) && x.mayHaveMet(f)
	})
	o.excuseTimeoutAsBefore(r, x)
}

// excuseTimeoutAsBefore is excuseAsBefore for the transition timeout after the latest step.
func (o *orderSearch) excuseTimeoutAsBefore(r *replayResult, x FaultExcuser) {
	was, seq := o.rec.Live, x.In.Latest()
	if r.refused != nil || o.version.AgeLimits.Timeout == 0 || seq != was.Latest() {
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

// overdueLike returns the overdue deadline of a state that is the same as one of another state, or nil.
func overdueLike(state *statev1.RuleState, d *statev1.RuleDeadline) *statev1.RuleDeadline {
	for _, o := range state.GetDeadlines() {
		if o.Overdue && o.Rule == d.Rule && o.Key == d.Key && o.Seq == d.Seq {
			return o
		}
	}
	return nil
}
