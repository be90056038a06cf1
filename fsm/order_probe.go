package fsm

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reorder"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A prober is the reorder.Judge for an instance. It is a replay that can take its steps back, so no second judge can drift from the first.
type prober struct {
	*replayer
	o *orderSearch
	// order has the events of the search in the plain order. They are the last steps of recent.
	order  []event
	recent *recent
	// plain has the faults of the problem.
	plain []fault
	// causes has the steps that others name, and past is a hash of what they have led to and of the missed deadlines so far.
	causes []uint64
	past   uint64
	frames []frame
}

// A frame has what a step changes, as it was before.
type frame struct {
	progress
	state          string
	rules          *statev1.RuleState
	possible       *statev1.Possibilities
	last, timedOut uint64
	past           uint64
	findings       int
	// event is nil for the end. steps has its step, its bridge and the last step.
	event *event
	steps [3]step
}

// newProber returns the judge for the steps of a search, which has them in the plain order so far.
func newProber(o *orderSearch, r *recent, plain []fault) *prober {
	j := &prober{o: o, recent: r, plain: plain}
	events := slices.Clone(o.begins)
	for _, i := range o.arrangement(o.best) {
		events = append(events, o.events[i])
		j.causes = append(j.causes, o.steps[i].Causes...)
	}
	j.replayer, j.order = o.beginReplay(o.steps, events), events[len(o.begins):]
	j.probes = true
	if len(o.begins) > 0 {
		j.take(&events[0])
	}
	return j
}

// isProbing reports whether only the faults of the present step matter.
func (s *judge) isProbing() bool { return s.replaying != nil && s.replaying.probes }

// Take implements reorder.Judge.
func (j *prober) Take(i int) reorder.Outcome {
	in := j.in
	f := frame{
		progress: j.progress, state: in.state, rules: in.rules, possible: in.possible, last: in.latest(), timedOut: in.timedOut, past: j.past,
		findings: len(j.findings),
	}
	if i < len(j.order) {
		f.event = &j.order[i]
	}
	for n, seq := range f.touched() {
		if in.history.has(seq) {
			f.steps[n] = *in.history.at(seq)
		}
	}
	j.frames = append(j.frames, f)
	in.rules = rules.Clone(in.rules)
	if f.event == nil {
		return j.end()
	}
	j.take(f.event)
	if j.refused != nil || j.takesNewWayTooSoon(f.event.seq) {
		return reorder.Outcome{Worse: true}
	}
	outcome := j.outcomeOf(j.faultsSince(&f))
	outcome.State = j.fingerprint()
	return outcome
}

// takesNewWayTooSoon reports whether this order gives a step from before a rollout a transition that only the rollout allows.
func (j *prober) takesNewWayTooSoon(seq uint64) bool {
	hadRollout := j.p.rollout != nil || j.p.definition.GetRollout() != nil
	if seq > j.in.migrated || !hadRollout {
		return false
	}
	st, plain := j.in.history.at(seq), j.o.best.rec.live.history.at(seq)
	isAllowed := st.tallied() && !j.p.forbids(st)
	if *st.t == *plain.t || !isAllowed {
		return false
	}
	then, _ := j.judge.erasOf(j.o.rec).at(seq, j.p, nil)
	return !then.retired && !then.allowsByName(*st.t) && !then.wayAt(j.in, st).allowsByName(*st.t)
}

func (f *frame) touched() [3]uint64 {
	if f.event == nil {
		return [3]uint64{2: f.last}
	}
	return [3]uint64{f.event.seq, f.event.bridge, f.last}
}

// Undo implements reorder.Judge. Earlier steps keep the findings about their deadlines, which no later step reads.
func (j *prober) Undo() {
	f, in := &j.frames[len(j.frames)-1], j.in
	for n, seq := range f.touched() {
		switch was := f.steps[n]; {
		case !in.history.has(seq):
		case was.t == nil: // the step has made this bridge
			in.history.at(seq).shift = unplaced
		case was != *in.history.at(seq):
			in.history.set(seq, was)
		}
	}
	in.state, in.rules, in.possible, in.behind, in.timedOut = f.state, f.rules, f.possible, in.seq-f.last, f.timedOut
	j.progress, j.past, j.findings, j.passed, j.refused = f.progress, f.past, j.findings[:f.findings], j.passed[:0], nil
	j.frames = j.frames[:len(j.frames)-1]
}

// faultsSince returns the faults of the step of a frame. A later step may withdraw a missed deadline, so those count only at the end.
func (j *prober) faultsSince(f *frame) (faults []fault) {
	h := &j.in.history
	if j.p.forbidsEvent(h, *f.event) {
		faults = append(faults, fault{seq: f.event.seq, kind: ledger.Step})
	}
	for _, found := range j.findings[f.findings:] {
		switch hash := xxhash.Sum64String(found.rule + "\x00" + found.key); {
		case found.Kind == rules.Broken:
			faults = append(faults, found.fault)
		case found.isOfDeadline() && found.Withdrawn:
			j.past -= hash
		case found.isOfDeadline():
			j.past += hash
		}
	}
	if h.has(f.last) && h.at(f.last).idled() {
		j.past++
	}
	if slices.Contains(j.causes, f.event.seq) {
		j.past += xxhash.Sum64String(j.in.state) * (2*f.event.seq + 1)
	}
	return faults
}

// end returns the outcome with the missed deadlines of a whole order.
func (j *prober) end() reorder.Outcome {
	j.o.expireAsBefore(j.replay)
	return j.outcomeOf(slices.DeleteFunc(j.o.faultsOf(j.replay), func(f fault) bool { return !f.isOfDeadline() }))
}

// outcomeOf matches faults with those of the plain order, one for one.
func (j *prober) outcomeOf(faults []fault) reorder.Outcome {
	outcome := reorder.Outcome{Work: 1 + rules.Weight(j.in.rules)}
	for _, f := range faults {
		i := slices.Index(j.plain, f)
		if i < 0 || slices.Contains(outcome.Faults, i) {
			i = j.spareMatch(f, faults, outcome.Faults)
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
func (j *prober) spareMatch(f fault, all []fault, matched []int) int {
	for i, other := range j.plain {
		isSpare := !slices.Contains(matched, i) && !slices.Contains(all, other)
		if isSpare && f.matches(other) && j.overlap(f, other) {
			return i
		}
	}
	return -1
}

// overlap reports whether a missed deadline of this order has run at the same time as one of another order. A deadline that is missed
// today is no price for one that was missed yesterday.
func (j *prober) overlap(own, other fault) bool {
	h := &j.in.history
	if !h.has(own.seq) || !h.has(other.seq) {
		return true
	}
	a, b := h.at(own.seq).when(0, 0), h.at(other.seq).when(0, 0)
	return max(a.Time-b.Time, b.Time-a.Time) <= j.limitOf(own)+j.p.rules.tolerance+a.Doubt+b.Doubt
}

// limitOf returns how much time a missed deadline has allowed, at most.
func (j *prober) limitOf(missed fault) (limit int64) {
	if missed == idling(missed.seq) {
		return j.p.rules.timeout
	}
	if i := slices.IndexFunc(j.findings, func(f noted) bool { return f.fault == missed }); i >= 0 {
		return int64(j.findings[i].Within.AsDuration())
	}
	for _, d := range j.in.rules.GetDeadlines() { // the timers have yet to report it
		if d.Seq == missed.seq {
			limit = max(limit, d.Within)
		}
	}
	return limit
}

// fingerprint returns reorder.Outcome.State.
func (j *prober) fingerprint() uint64 {
	in := j.in
	hash := xxhash.Sum64String(in.state)
	add := func(more uint64) { hash = hash*31 + more }
	add(rules.Fingerprint(in.rules))
	add(j.past)
	for _, name := range slices.Concat(in.possible.GetStates(), in.possible.GetActions()) {
		add(xxhash.Sum64String(name))
	}
	for _, way := range in.possible.GetWays() {
		add(xxhash.Sum64String(way.State))
		for _, mark := range way.Spent {
			add(uint64(mark))
		}
	}
	readsLastStep := j.p.rules.timeout != 0 || len(in.missing) > 0 || in.history.has(in.latest()) && in.history.at(in.latest()).database != 0
	if readsLastStep {
		add(in.latest())
	}
	return hash
}

// among returns the index that a step of the search has among the recent steps.
func (j *prober) among(i int) int { return j.recent.Len() - len(j.order) + i }

// Unordered implements reorder.Judge.
func (j *prober) Unordered(earlier, later int) bool {
	return j.recent.unordered(j.among(earlier), j.among(later))
}

// Harmless implements reorder.Judge.
func (j *prober) Harmless(step, other int) bool {
	r, i, k := j.recent, j.among(step), j.among(other)
	if r.moves(i) || r.besideMarks() || slices.Contains(j.causes, j.order[step].seq) {
		return false
	}
	own := r.contactsOf(i)
	return !own.Write() || !r.moves(k) && !own.Clash(r.contactsOf(k))
}
