package judge

import (
	"slices"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reorder"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A undoableReplay is the reorder.Judge for an instance. It is a replay that can take its steps back, so no second judge can drift from the first.
type undoableReplay struct {
	*replayer
	search *orderSearch
	// order has the events of the search in the plain order. They are the last steps of recent.
	order  []historyRequest
	recent *recentSteps
	// plain has the faults of the problem.
	plain []faultKey
	// causes has the steps that others name, and past is a hash of what they have led to and of the missed deadlines so far.
	causes     []uint64
	causesHash uint64
	frames     []undoFrame
}

// A undoFrame has what a step changes, as it was before.
type undoFrame struct {
	replayProgress
	state          string
	rules          *statev1.RuleState
	possible       *statev1.Possibilities
	last, timedOut uint64
	causesHash     uint64
	findings       int
	// request is nil for the end. steps has its step, its bridge and the last step.
	request *historyRequest
	steps   [3]Step
}

// newUndoableReplay returns the judge for the steps of a search, which has them in the plain order so far.
func newUndoableReplay(o *orderSearch, r *recentSteps, plain []faultKey) *undoableReplay {
	j := &undoableReplay{search: o, recent: r, plain: plain}
	events := slices.Clone(o.begins)
	for _, i := range o.arrangement(o.best) {
		events = append(events, o.requests[i])
		j.causes = append(j.causes, o.steps[i].Causes...)
	}
	j.replayer, j.order = o.beginReplay(o.steps, events), events[len(o.begins):]
	j.probes = true
	if len(o.begins) > 0 {
		j.take(&events[0])
	}
	return j
}

// Take implements reorder.Judge.
func (u *undoableReplay) Take(i int) reorder.Outcome {
	in := u.in
	f := undoFrame{
		replayProgress: u.replayProgress, state: in.State, rules: in.Rules, possible: in.Possible, last: in.Latest(), timedOut: in.TimedOut, causesHash: u.causesHash,
		findings: len(u.findings),
	}
	if i < len(u.order) {
		f.request = &u.order[i]
	}
	for n, seq := range f.touched() {
		if in.History.Has(seq) {
			f.steps[n] = *in.History.At(seq)
		}
	}
	u.frames = append(u.frames, f)
	in.Rules = rules.Clone(in.Rules)
	if f.request == nil {
		return u.end()
	}
	u.take(f.request)
	if u.refused != nil || u.takesRolloutTransitionTooSoon(f.request.seq) {
		return reorder.Outcome{Worse: true}
	}
	outcome := u.outcomeOf(u.faultsSince(&f))
	outcome.State = u.fingerprint()
	return outcome
}

// Undo implements reorder.Judge. Earlier steps keep the findings about their deadlines, which no later step reads.
func (u *undoableReplay) Undo() {
	f, in := &u.frames[len(u.frames)-1], u.in
	for n, seq := range f.touched() {
		switch was := f.steps[n]; {
		case !in.History.Has(seq):
		case was.T == nil: // the step has made this bridge
			in.History.At(seq).RankOffset = unranked
		case was != *in.History.At(seq):
			in.History.Set(seq, was)
		}
	}
	in.State, in.Rules, in.Possible, in.Behind, in.TimedOut = f.state, f.rules, f.possible, in.Seq-f.last, f.timedOut
	u.replayProgress, u.causesHash, u.findings, u.passed, u.refused = f.replayProgress, f.causesHash, u.findings[:f.findings], u.passed[:0], nil
	u.frames = u.frames[:len(u.frames)-1]
}

// Unordered implements reorder.Judge.
func (u *undoableReplay) Unordered(earlier, later int) bool {
	return u.recent.unordered(u.among(earlier), u.among(later))
}

// Harmless implements reorder.Judge.
func (u *undoableReplay) Harmless(step, other int) bool {
	r, i, k := u.recent, u.among(step), u.among(other)
	if r.moves(i) || r.besideMissingSteps() || slices.Contains(u.causes, u.order[step].seq) {
		return false
	}
	own := r.contactsOf(i)
	return !own.Write() || !r.moves(k) && !own.ConflictsWith(r.contactsOf(k))
}

// among returns the index that a step of the search has among the recent steps.
func (u *undoableReplay) among(i int) int { return u.recent.Len() - len(u.order) + i }

func (f *undoFrame) touched() [3]uint64 {
	if f.request == nil {
		return [3]uint64{2: f.last}
	}
	return [3]uint64{f.request.seq, f.request.impliedSeq, f.last}
}

// takesRolloutTransitionTooSoon reports whether this order gives a step from before a rollout a transition that only the rollout allows.
func (u *undoableReplay) takesRolloutTransitionTooSoon(seq uint64) bool {
	hadRollout := u.version.Rollout != nil || u.version.Definition.GetRollout() != nil
	if seq > u.in.Migrated || !hadRollout {
		return false
	}
	st, plain := u.in.History.At(seq), u.search.best.rec.Live.History.At(seq)
	isAllowed := st.tallied() && !u.version.forbids(st)
	if *st.T == *plain.T || !isAllowed {
		return false
	}
	then, _ := u.judge.VersionSpansOf(u.search.rec).At(seq, u.version, nil)
	return !then.Retired && !then.allowsByName(*st.T) && !then.versionForStep(u.in, st).allowsByName(*st.T)
}

// faultsSince returns the faults of the step of a frame. A later step may withdraw a missed deadline, so those count only at the end.
func (u *undoableReplay) faultsSince(f *undoFrame) (faults []faultKey) {
	h := &u.in.History
	if u.version.forbidsEvent(h, *f.request) {
		faults = append(faults, faultKey{seq: f.request.seq, kind: ledger.Step})
	}
	for _, found := range u.findings[f.findings:] {
		switch hash := xxhash.Sum64String(found.rule + "\x00" + found.key); {
		case found.Kind == rules.Broken:
			faults = append(faults, found.faultKey)
		case found.isOfDeadline() && found.Withdrawn:
			u.causesHash -= hash
		case found.isOfDeadline():
			u.causesHash += hash
		}
	}
	if h.Has(f.last) && h.At(f.last).MissedTransitionTimeout() {
		u.causesHash++
	}
	if slices.Contains(u.causes, f.request.seq) {
		u.causesHash += xxhash.Sum64String(u.in.State) * (2*f.request.seq + 1)
	}
	return faults
}

// end returns the outcome with the missed deadlines of a whole order.
func (u *undoableReplay) end() reorder.Outcome {
	u.search.expireAsBefore(u.replayResult)
	return u.outcomeOf(slices.DeleteFunc(u.search.faultsOf(u.replayResult), func(f faultKey) bool { return !f.isOfDeadline() }))
}

// outcomeOf matches faults with those of the plain order, one for one.
func (u *undoableReplay) outcomeOf(faults []faultKey) reorder.Outcome {
	outcome := reorder.Outcome{Work: 1 + rules.Weight(u.in.Rules)}
	for _, f := range faults {
		i := slices.Index(u.plain, f)
		if i < 0 || slices.Contains(outcome.Faults, i) {
			i = u.spareMatch(f, faults, outcome.Faults)
		}
		if i < 0 {
			outcome.Worse = true
		} else {
			outcome.Faults = append(outcome.Faults, i)
		}
	}
	return outcome
}

// spareMatch returns a fault of the plain order that matches one of some faults, and that none of the others has or needs, or -1.
func (u *undoableReplay) spareMatch(f faultKey, all []faultKey, matched []int) int {
	for i, other := range u.plain {
		isSpare := !slices.Contains(matched, i) && !slices.Contains(all, other)
		if isSpare && f.matches(other) && u.overlap(f, other) {
			return i
		}
	}
	return -1
}

// overlap reports whether a missed deadline of this order has run at the same time as one of another order. A deadline that is missed
// today is no price for one that was missed yesterday.
func (u *undoableReplay) overlap(own, other faultKey) bool {
	h := &u.in.History
	if !h.Has(own.seq) || !h.Has(other.seq) {
		return true
	}
	a, b := h.At(own.seq).TimelineStep(0, 0), h.At(other.seq).TimelineStep(0, 0)
	return max(a.Time-b.Time, b.Time-a.Time) <= u.limitOf(own)+u.version.AgeLimits.Tolerance+a.Uncertainty+b.Uncertainty
}

// limitOf returns how much time a missed deadline has allowed, at most.
func (u *undoableReplay) limitOf(missed faultKey) (limit int64) {
	if missed == timeoutFault(missed.seq) {
		return u.version.AgeLimits.Timeout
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

// fingerprint returns reorder.Outcome.State.
func (u *undoableReplay) fingerprint() uint64 {
	in := u.in
	hash := xxhash.Sum64String(in.State)
	add := func(more uint64) { hash = hash*31 + more }
	add(rules.Fingerprint(in.Rules))
	add(u.causesHash)
	for _, name := range slices.Concat(in.Possible.GetStates(), in.Possible.GetActions()) {
		add(xxhash.Sum64String(name))
	}
	for _, way := range in.Possible.GetWays() {
		add(xxhash.Sum64String(way.State))
		for _, missingStep := range way.Spent {
			add(uint64(missingStep))
		}
	}
	readsLastStep := u.version.AgeLimits.Timeout != 0 || len(in.Missing) > 0 || in.History.Has(in.Latest()) && in.History.At(in.Latest()).Database != 0
	if readsLastStep {
		add(in.Latest())
	}
	return hash
}
