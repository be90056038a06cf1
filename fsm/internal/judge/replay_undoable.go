package judge

import (
	"slices"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reorder"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An undoableReplay is a replay that can take its steps back, like a stack. It is the reorder.Judge through which that package tries out
// orders of an instance's steps. It uses Judge.JudgeStep like any replay, so no second judge can drift from the first.
type undoableReplay struct {
	*replayer
	search *orderSearch
	// order has the requests of the search in the order by version and time. Package reorder names a step by its index here. They are also
	// the last steps of recent.
	order  []requestSeqs
	recent *recentSteps
	// timeOrderFaults has the faults of the order by version and time, with the same indexes as reorder.Problem.Faults.
	timeOrderFaults []faultKey
	// causes has the sequence numbers of the steps that other steps name as their causes.
	causes []uint64
	// historyHash covers what matters of the steps so far, but is not in the state of the instance: the states to which the causes have
	// led, and the deadlines and timeouts that were missed.
	historyHash uint64
	// frames has an element for each step that is taken and not undone.
	frames []undoFrame
}

// An undoFrame has all that taking one request may change in an undoableReplay, as it was before, so that Undo can restore it.
type undoFrame struct {
	replayProgress
	state    string
	rules    *statev1.RuleState
	possible *statev1.Possibilities
	// latestSeq and timedOut are Instance.Latest and Instance.TimedOut.
	latestSeq, timedOut uint64
	historyHash         uint64
	// findings is the number of findings that the replay had.
	findings int
	// request is nil for the end of the history. steps has copies of the steps that touchedSeqs lists.
	request *requestSeqs
	steps   [3]Step
}

// newUndoableReplay returns a replay that is ready to take the requests of the search o in any order. The best order of o must still be
// that by version and time, and timeOrderFaults has its faults. r has the recent steps of that order.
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

// Take judges the request order[i] after the requests that are taken already, and returns its faults and a hash of the resulting state. i =
// len(order) stands for the end of the history, where the missed deadlines count.
func (u *undoableReplay) Take(i int) reorder.Outcome {
	in := u.in
	f := undoFrame{
		replayProgress: u.replayProgress, state: in.State, rules: in.Rules, possible: in.Possible, latestSeq: in.Latest(), timedOut: in.TimedOut, historyHash: u.historyHash,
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

// Undo takes back the last call of Take. Earlier steps keep the findings about their deadlines, which no later step reads.
func (u *undoableReplay) Undo() {
	f, in := &u.frames[len(u.frames)-1], u.in
	for n, seq := range f.touchedSeqs() {
		switch was := f.steps[n]; {
		case !in.History.Has(seq):
		case was.T == nil: // Take has added this implied step
			in.History.At(seq).RankOffset = unranked
		case was != *in.History.At(seq):
			in.History.Set(seq, was)
		}
	}
	in.State, in.Rules, in.Possible, in.Behind, in.TimedOut = f.state, f.rules, f.possible, in.Seq-f.latestSeq, f.timedOut
	u.replayProgress, u.historyHash, u.findings, u.passed, u.refused = f.replayProgress, f.historyHash, u.findings[:f.findings], u.passed[:0], nil
	u.frames = u.frames[:len(u.frames)-1]
}

// Unordered reports whether nothing proves the order of two requests, which it gets as indexes into order.
func (u *undoableReplay) Unordered(earlier, later int) bool {
	return u.recent.unordered(u.recentIndex(earlier), u.recentIndex(later))
}

// Harmless reports whether the request step may as well come before the request other, since that changes nothing for other or for what
// follows. The step must keep the state, be no cause, and write no rule state that matters to other. No step is harmless near missing
// steps.
func (u *undoableReplay) Harmless(step, other int) bool {
	r, i, k := u.recent, u.recentIndex(step), u.recentIndex(other)
	if r.mayChangeState(i) || r.mayHaveMissingSteps() || slices.Contains(u.causes, u.order[step].seq) {
		return false
	}
	own := r.accessesOf(i)
	return !own.Write() || !r.mayChangeState(k) && !own.ConflictsWith(r.accessesOf(k))
}

// recentIndex turns an index into order into the index of the same request in recent.
func (u *undoableReplay) recentIndex(i int) int { return u.recent.Len() - len(u.order) + i }

// touchedSeqs returns the steps that taking the frame's request may change: its own step, its implied step, and the latest step before
// them. 0 stands for none.
func (f *undoFrame) touchedSeqs() [3]uint64 {
	if f.request == nil {
		return [3]uint64{2: f.latestSeq}
	}
	return [3]uint64{f.request.seq, f.request.impliedSeq, f.latestSeq}
}

// takesRolloutTransitionTooSoon reports whether this order gives the step seq, which is from before a rollout, a transition that only the
// rollout allows. Such an order explains nothing.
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

// stepFaults returns the faults of the request that was just taken, whose frame is f, and brings historyHash up to date. It leaves out
// missed deadlines: a later step may withdraw them, so they count only at the end.
func (u *undoableReplay) stepFaults(f *undoFrame) (faults []faultKey) {
	h := &u.in.History
	if u.version.forbidsRequest(h, *f.request) {
		faults = append(faults, faultKey{seq: f.request.seq, kind: ledger.Step})
	}
	for _, found := range u.findings[f.findings:] {
		switch hash := xxhash.Sum64String(found.rule + "\x00" + found.key); {
		case found.Kind == rules.Broken:
			faults = append(faults, found.faultKey)
		case found.isDeadline() && found.Withdrawn:
			u.historyHash -= hash
		case found.isDeadline():
			u.historyHash += hash
		}
	}
	if h.Has(f.latestSeq) && h.At(f.latestSeq).MissedTransitionTimeout() {
		u.historyHash++
	}
	if slices.Contains(u.causes, f.request.seq) {
		u.historyHash += xxhash.Sum64String(u.in.State) * (2*f.request.seq + 1)
	}
	return faults
}

// takeEnd ends a complete order. It lets the deadlines pass that the timers have reported, and returns all missed deadlines as the outcome.
func (u *undoableReplay) takeEnd() reorder.Outcome {
	u.search.expireAsBefore(u.replayResult)
	return u.outcomeOf(slices.DeleteFunc(u.search.faultsOf(u.replayResult), func(f faultKey) bool { return !f.isDeadline() }))
}

// outcomeOf turns faults into an outcome for package reorder, by pairing each with its own element of timeOrderFaults. A fault without a
// partner is new in this order, and makes the outcome worse.
func (u *undoableReplay) outcomeOf(faults []faultKey) reorder.Outcome {
	outcome := reorder.Outcome{Work: 1 + rules.Weight(u.in.Rules)}
	for _, f := range faults {
		i := slices.Index(u.timeOrderFaults, f)
		if i < 0 || slices.Contains(outcome.Faults, i) {
			i = u.unusedMatch(f, faults, outcome.Faults)
		}
		if i < 0 {
			outcome.Worse = true
		} else {
			outcome.Faults = append(outcome.Faults, i)
		}
	}
	return outcome
}

// unusedMatch returns the index of a fault in timeOrderFaults that can stand for f, as the same deadline can if another step has opened it,
// or -1. It skips the indexes in matched, and the faults that are themselves in all, the faults of the present outcome.
func (u *undoableReplay) unusedMatch(f faultKey, all []faultKey, matched []int) int {
	for i, other := range u.timeOrderFaults {
		isSpare := !slices.Contains(matched, i) && !slices.Contains(all, other)
		if isSpare && f.matches(other) && u.deadlinesOverlap(f, other) {
			return i
		}
	}
	return -1
}

// deadlinesOverlap reports whether own, a missed deadline of this order, has run at the same time as other, one of another order. Only then
// are they the same fault: an order may not trade a deadline that was missed yesterday for one that is missed today.
func (u *undoableReplay) deadlinesOverlap(own, other faultKey) bool {
	h := &u.in.History
	if !h.Has(own.seq) || !h.Has(other.seq) {
		return true
	}
	a, b := h.At(own.seq).TimelineStep(0, 0), h.At(other.seq).TimelineStep(0, 0)
	return max(a.Time-b.Time, b.Time-a.Time) <= u.allowedTime(own)+u.version.TimeSettings.Tolerance+a.Uncertainty+b.Uncertainty
}

// allowedTime returns an upper bound of the time that a missed deadline or timeout has allowed, in nanoseconds.
func (u *undoableReplay) allowedTime(missed faultKey) (limit int64) {
	if missed == timeoutFault(missed.seq) {
		return u.version.TimeSettings.Timeout
	}
	if i := slices.IndexFunc(u.findings, func(f replayFinding) bool { return f.faultKey == missed }); i >= 0 {
		return int64(u.findings[i].Within.AsDuration())
	}
	for _, d := range u.in.Rules.GetDeadlines() { // the timers have yet to report it
		if d.Seq == missed.seq {
			limit = max(limit, d.Within)
		}
	}
	return limit
}

// fingerprint returns a hash of all in the replay that can affect further steps. Package reorder treats two orders of the same steps as one
// if their fingerprints are equal.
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
