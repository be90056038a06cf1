package judge

import (
	"slices"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/reorder"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An undoableReplay is a replay that can take its steps back, like a stack. Package reorder drives it, as a reorder.Judge, to try out
// orders of an instance's steps. It judges with Judge.JudgeStep like any replay, so a trial order gets the same verdicts as a real one.
type undoableReplay struct {
	*replayer
	search *orderSearch
	// order has the requests whose orders are tried out, sorted by version and time. Package reorder names a step by its index here. recent
	// tells which of the instance's latest steps race; its list ends with these requests.
	order  []ownAndImpliedSeq
	recent *recentSteps
	// timeOrderFaults has the faults of the order by version and time, which the search tries to avoid. Package reorder names a fault by
	// its index here.
	timeOrderFaults []faultKey
	// causes has the sequence numbers of the steps that one of the replayed steps names as its cause.
	causes []uint64
	// historyHash is a hash of what matters about the steps judged so far, but is not in the state of the instance: the states after the
	// steps that others name as causes, and the missed deadlines and timeouts. Orders that differ in it do not count as equivalent.
	historyHash uint64
	// frames is the undo stack. For each request that is judged and not taken back, it has what the replay was like before.
	frames []undoFrame
}

// An undoFrame is an element of the undo stack of a replay. It has the earlier values of all that judging one request may change, so that
// undoableReplay.Undo can restore them.
type undoFrame struct {
	replayProgress
	state    string
	rules    *statev1.RuleState
	possible *statev1.Possibilities
	// latestSeq is the sequence number of the instance's latest step before the request was judged. timedOut is the sequence number of the
	// last step after which the transition timeout had been reported, or 0.
	latestSeq, timedOut uint64
	historyHash         uint64
	// findings is the number of findings that the replay had before the request was judged. Undoing the request drops the later ones.
	findings int
	// request is the request that was judged, or nil if the frame is for the check of deadlines at the end of the history. steps has
	// earlier copies of the steps that may have changed: the request's step, its implied step, and the latest step before them.
	request *ownAndImpliedSeq
	steps   [3]Step
}

// newUndoableReplay returns a replay that is ready to judge the requests of the search o in any order. The search must not have left the
// order by version and time yet. timeOrderFaults has the faults of that order, and r its latest steps.
func newUndoableReplay(o *orderSearch, r *recentSteps, timeOrderFaults []faultKey) *undoableReplay {
	u := &undoableReplay{search: o, recent: r, timeOrderFaults: timeOrderFaults}
	requests := slices.Clone(o.beginning)
	for _, i := range o.arrangement(o.best) {
		requests = append(requests, o.requests[i])
		u.causes = append(u.causes, o.steps[i].Causes...)
	}
	u.replayer, u.order = o.beginReplay(o.steps, requests), requests[len(o.beginning):]
	u.faultsOnly = true
	if len(o.beginning) > 0 {
		u.take(&requests[0])
	}
	return u
}

// Take judges one more request, and returns its faults and a hash of the resulting state. i is the request's index in the order by version
// and time. The index after the last request stands for the end of the history, where the missed deadlines count.
func (u *undoableReplay) Take(i int) reorder.Outcome {
	in := u.in
	f := undoFrame{
		replayProgress: u.replayProgress, state: in.State, rules: in.Rules, possible: in.Possible,
		latestSeq: in.Latest(), timedOut: in.TimedOut, historyHash: u.historyHash,
		findings: len(u.findings),
	}
	if i < len(u.order) {
		f.request = &u.order[i]
	}
	for n, seq := range f.touchedSeqs() {
		if in.History.Has(seq) {
			f.steps[n] = *in.History.At(seq)
		}
	}
	u.frames = append(u.frames, f)
	in.Rules = rules.Clone(in.Rules)
	if f.request == nil {
		return u.takeEnd()
	}
	u.take(f.request)
	if u.refused != nil || u.takesRolloutTransitionTooSoon(f.request.seq) {
		return reorder.Outcome{Worse: true}
	}
	outcome := u.outcomeOf(u.stepFaults(&f))
	outcome.State = u.fingerprint()
	return outcome
}

// Undo takes back the request that Take has judged last. If that has left a finding about a deadline on an earlier step, the finding stays
// there; no later step reads it.
func (u *undoableReplay) Undo() {
	f, in := &u.frames[len(u.frames)-1], u.in
	for n, seq := range f.touchedSeqs() {
		switch was := f.steps[n]; {
		case !in.History.Has(seq):
		case was.T == nil: // the step did not exist before: it is an implied step that was added for the request
			in.History.At(seq).RankOffset = unranked
		case was != *in.History.At(seq):
			in.History.Set(seq, was)
		}
	}
	in.State, in.Rules, in.Possible, in.Behind, in.TimedOut = f.state, f.rules, f.possible, in.Seq-f.latestSeq, f.timedOut
	u.replayProgress, u.historyHash, u.findings, u.passed, u.refused = f.replayProgress, f.historyHash, u.findings[:f.findings], u.passed[:0], nil
	u.frames = u.frames[:len(u.frames)-1]
}

// Unordered reports whether nothing proves in which order two requests happened. The arguments are their indexes in the order by version
// and time.
func (u *undoableReplay) Unordered(earlier, later int) bool {
	return u.recent.unordered(u.recentIndex(earlier), u.recentIndex(later))
}

// Harmless reports whether one request (the parameter step) may as well come before another (the parameter other), since that changes
// nothing for the second or for what follows. Both are indexes in the order by version and time. The first must keep the instance's state,
// be the cause of no step, and write no rule state that matters to the second. No request is harmless near missing steps.
func (u *undoableReplay) Harmless(step, other int) bool {
	r, i, k := u.recent, u.recentIndex(step), u.recentIndex(other)
	if r.mayChangeState(i) || r.mayHaveMissingSteps() || slices.Contains(u.causes, u.order[step].seq) {
		return false
	}
	own := r.accessesOf(i)
	return !own.Write() || !r.mayChangeState(k) && !own.ConflictsWith(r.accessesOf(k))
}

// recentIndex converts the index of a request among the replayed ones into its index among the instance's recent steps, a longer list that
// ends with the same requests.
func (u *undoableReplay) recentIndex(i int) int { return u.recent.Len() - len(u.order) + i }

// touchedSeqs returns the sequence numbers of the steps that judging the frame's request may change: the request's step, its implied step,
// and the latest step before them. 0 stands for none.
func (f *undoFrame) touchedSeqs() [3]uint64 {
	if f.request == nil {
		return [3]uint64{2: f.latestSeq}
	}
	return [3]uint64{f.request.seq, f.request.impliedSeq, f.latestSeq}
}

// takesRolloutTransitionTooSoon reports whether the order that is being tried gives the step seq, which is from before a rollout, a
// transition that only the rollout allows. The step cannot have taken that transition, so such an order excuses no fault.
func (u *undoableReplay) takesRolloutTransitionTooSoon(seq uint64) bool {
	hadRollout := u.version.Rollout != nil || u.version.Definition.GetRollout() != nil
	if seq > u.in.Migrated || !hadRollout {
		return false
	}
	st, inTimeOrder := u.in.History.At(seq), u.search.best.rec.Live.History.At(seq)
	isAllowed := st.tallied() && !u.version.forbids(st)
	if *st.T == *inTimeOrder.T || !isAllowed {
		return false
	}
	then, _ := u.judge.VersionSpansOf(u.search.rec).At(seq, u.version, nil)
	return !then.Retired && !then.allowsByName(*st.T) && !then.versionForStep(u.in, st).allowsByName(*st.T)
}

// stepFaults returns the faults of the request that the replay has just judged; f has the replay's values from before that. It leaves out
// missed deadlines: a later step may withdraw them, so they count only at the end. It adds these, and the state after a step that others
// name as their cause, to the hash that tells orders apart (historyHash).
func (u *undoableReplay) stepFaults(f *undoFrame) (faults []faultKey) {
	h := &u.in.History
	if u.version.forbidsRequest(h, *f.request) {
		faults = append(faults, faultKey{seq: f.request.seq, kind: ledger.Step})
	}
	for _, found := range u.findings[f.findings:] {
		switch hash := xxhash.Sum64String(found.rule+"\x00"+found.key) * u.openerFactor(found.seq); {
		case found.Kind == rules.Broken:
			faults = append(faults, found.faultKey)
		case found.isDeadline() && found.Withdrawn:
			u.historyHash -= hash
		case found.isDeadline():
			u.historyHash += hash
		}
	}
	if h.Has(f.latestSeq) && h.At(f.latestSeq).MissedTransitionTimeout() {
		u.historyHash += u.openerFactor(f.latestSeq)
	}
	if slices.Contains(u.causes, f.request.seq) {
		u.historyHash += xxhash.Sum64String(u.in.State) * (2*f.request.seq + 1)
	}
	return faults
}

// openerFactor returns what the step seq adds to the hash of a missed deadline that it has opened. Two orders that miss deadlines of one
// rule at different times must not count as one, since only one of them may have a fault of the order by time.
func (u *undoableReplay) openerFactor(seq uint64) uint64 {
	if u.judge.Entry.Level < feature.DistinctMisses {
		return 1
	}
	return 2*seq + 1
}

// takeEnd ends an order in which all requests are judged. It lets those deadlines pass that the shard's timers have reported, and returns
// all missed deadlines of the order as its outcome for package reorder.
func (u *undoableReplay) takeEnd() reorder.Outcome {
	u.search.expireAsBefore(u.replayResult)
	return u.outcomeOf(slices.DeleteFunc(u.search.faultsOf(u.replayResult), func(f faultKey) bool { return !f.isDeadline() }))
}

// outcomeOf tells package reorder how faults of the order that is being tried compare with those of the order by version and time. It pairs
// each with a different fault of that order. A fault without a partner is new, and flags the outcome as worse, unless that order
// has excused it.
func (u *undoableReplay) outcomeOf(faults []faultKey) reorder.Outcome {
	outcome := reorder.Outcome{Work: 1 + rules.Weight(u.in.Rules)}
	for _, f := range faults {
		i := slices.Index(u.timeOrderFaults, f)
		if i < 0 || slices.Contains(outcome.Faults, i) {
			i = u.unusedMatch(f, faults, outcome.Faults)
		}
		if i < 0 {
			outcome.Worse = outcome.Worse || !u.search.excused.has(f)
		} else {
			outcome.Faults = append(outcome.Faults, i)
		}
	}
	return outcome
}

// unusedMatch finds a partner for f, a fault of the order that is being tried, among the faults of the order by version and time: the same
// missed deadline, although another step may have opened it. It returns the partner's index, or -1. It skips partners that are taken: those
// whose indexes are in matched, and those that are in the parameter all, which has f and the faults found with it.
func (u *undoableReplay) unusedMatch(f faultKey, all []faultKey, matched []int) int {
	for i, other := range u.timeOrderFaults {
		isSpare := !slices.Contains(matched, i) && !slices.Contains(all, other)
		if isSpare && f.matches(other) && u.deadlinesOverlap(f, other) {
			return i
		}
	}
	return -1
}

// deadlinesOverlap reports whether two missed deadlines may have run at the same time. own is from the order that is being tried, and other
// from another order. Only then are they the same fault: an order may not trade a deadline that was missed yesterday for one that is missed
// today.
func (u *undoableReplay) deadlinesOverlap(own, other faultKey) bool {
	h := &u.in.History
	if !h.Has(own.seq) || !h.Has(other.seq) {
		return true
	}
	a, b := h.At(own.seq).TimelineStep(0, 0), h.At(other.seq).TimelineStep(0, 0)
	return max(a.Time-b.Time, b.Time-a.Time) <= u.allowedTime(own)+u.version.TimeSettings.Tolerance+a.Uncertainty+b.Uncertainty
}

// allowedTime returns for how many nanoseconds, at most, a missed deadline or timeout has run before it was due.
func (u *undoableReplay) allowedTime(missed faultKey) (limit int64) {
	if missed == timeoutFault(missed.seq) {
		return u.version.TimeSettings.Timeout
	}
	if i := slices.IndexFunc(u.findings, func(f replayFinding) bool { return f.faultKey == missed }); i >= 0 {
		return int64(u.findings[i].Within.AsDuration())
	}
	for _, d := range u.in.Rules.GetDeadlines() { // a deadline that the shard's timers have not reported has no finding yet, and still runs
		if d.Seq == missed.seq {
			limit = max(limit, d.Within)
		}
	}
	return limit
}

// fingerprint returns a hash of everything in the replay that can affect further steps. Package reorder treats two orders of the same steps
// as one if their fingerprints are equal.
func (u *undoableReplay) fingerprint() uint64 {
	in := u.in
	hash := xxhash.Sum64String(in.State)
	add := func(more uint64) { hash = hash*31 + more }
	add(rules.Fingerprint(in.Rules))
	add(u.historyHash)
	for _, name := range slices.Concat(in.Possible.GetStates(), in.Possible.GetActions()) {
		add(xxhash.Sum64String(name))
	}
	for _, path := range in.Possible.GetWays() {
		add(xxhash.Sum64String(path.State))
		for _, missingStep := range path.Spent {
			add(uint64(missingStep))
		}
	}
	readsLastStep := u.version.TimeSettings.Timeout != 0 || len(in.Missing) > 0 || in.History.Has(in.Latest()) && in.History.At(in.Latest()).Database != 0
	if readsLastStep {
		add(in.Latest())
	}
	return hash
}
