package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replay has the judge go through the steps of a copy of an instance in some order. The judge counts and reports nothing then.

// unplaced is the shift of a step that the replay has not come to.
const unplaced = math.MaxInt16

// event is a request in a history.
type event struct {
	// seq is its step, and bridge the step that Spex has put before that; 0 if there is none.
	seq, bridge uint64
}

// eventsAfter returns the requests whose steps come after a saved state, in the order of their places.
func (in *instance) eventsAfter(base *statev1.SavedState, level uint32) []event {
	events := make([]event, in.seq-base.Seq)
	for seq := range in.stepsAfter(base) {
		events[in.history.place(seq)-base.Seq-1].seq = seq
	}
	var bridge uint64
	list := events[:0]
	for _, e := range events {
		if in.history.at(e.seq).belongsToNext(level) {
			bridge = e.seq
			continue
		}
		list = append(list, event{e.seq, bridge})
		bridge = 0
	}
	return list
}

// replay is an instance after its steps were judged again, with what the judge would have counted.
type replay struct {
	rec    *record
	events []event
	// refused is set if the step of the event stuck cannot be derived at its place. The replay has ended there.
	refused *Error
	stuck   uint64

	findings []noted
	// passed has an element for each step that has fulfilled rules, as in rules.Result.
	passed []uint64
	signs  rules.Signs
	// impossible has the steps whose times cannot be true.
	impossible []uint64

	// judging is the step of the event that is being judged.
	judging uint64
	// probes is set if only the faults of the replay matter.
	probes bool
}

// noted is a finding of a replay.
type noted struct {
	*typesv1.Finding
	fault
	// silent is set for a finding that is counted, but not reported.
	silent bool
}

// fault tells the findings and the forbidden steps of an instance apart.
type fault struct {
	seq       uint64
	kind      typesv1.ReportKind
	rule, key string
}

func faultOf(f *typesv1.Finding) fault {
	return fault{f.Seq, f.Kind, f.Rule, strings.Join(f.Key, "\x00")}
}

// isOfDeadline reports whether a fault is a missed deadline or a timeout.
func (f fault) isOfDeadline() bool { return f.kind == rules.Overdue || f.kind == rules.Timeout }

// net returns how often a replay has found something, less its withdrawals.
func (r *replay) net(what fault, silent bool) (n int) {
	for _, f := range r.findings {
		if f.fault != what || f.silent != silent {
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

// faults returns all that a replay holds against its instance.
func (r *replay) faults(p *specState, level uint32) (list []fault) {
	h := &r.rec.live.history
	for _, e := range r.events {
		list = append(list, p.faultsAt(h, e)...)
	}
	for _, f := range r.findings {
		metLater := level >= feature.Reconsider && f.Deadline != nil && r.net(f.fault, f.silent) <= 0
		if f.Kind != rules.Unchecked && !f.Withdrawn && !metLater {
			list = append(list, f.fault)
		}
	}
	return list
}

// faultsAt returns the faults of an event that are no findings of rules.
func (p *specState) faultsAt(h *history, e event) (list []fault) {
	if p.forbidsEvent(h, e) {
		list = append(list, fault{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.at(e.seq).idled() {
		list = append(list, idling(e.seq))
	}
	return list
}

// forbidsEvent reports whether the step of an event is forbidden, or its bridge.
func (p *specState) forbidsEvent(h *history, e event) bool {
	return p.forbids(h.at(e.seq)) || e.bridge != 0 && p.forbids(h.at(e.bridge))
}

// forbids reports whether the transition of a step is forbidden.
func (p *specState) forbids(st *step) bool {
	return st.verdict != typesv1.Verdict_VERDICT_OK && p.conformanceAlone(st) == conformance.Forbidden
}

// atFault reports whether a step is forbidden, or has broken a rule.
func (p *specState) atFault(st *step) bool { return p.forbids(st) || st.broken() }

// afterForbidden reports whether the request of a step has also stored the step before it, which is forbidden.
func (p *specState) afterForbidden(h *history, seq uint64, level uint32) bool {
	before := h.before(seq)
	return h.has(before) && h.at(before).belongsToNext(level) && p.forbids(h.at(before))
}

// idled reports whether the transition timeout has passed after a step. Package rules has the other timeouts.
func (st *step) idled() bool {
	return st.timedOut && !slices.ContainsFunc(st.findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn })
}

// A replayer judges the events of an instance again, one at a time. It changes neither the instance nor the record of its identifier.
// The caller still has to let those deadlines pass that the timers have reported.
type replayer struct {
	*replay
	judge *judge
	p     *specState
	in    *instance
	progress
	// oftenLate is set if several of the steps have come late.
	oftenLate bool
}

// progress is how far a replay has come.
type progress struct {
	// place is that of the last step, and highest the highest sequence number so far.
	place, highest uint64
	// latest is the latest time so far. complete is set unless a step so far lacks a cause.
	latest   int64
	complete bool
}

// newReplayer returns a replayer that has a copy of an instance in a saved state.
func newReplayer(s *judge, rec *record, p *specState, from *instance, base *statev1.SavedState, events []event) *replayer {
	scratch, in := newInstance()
	scratch.key, scratch.spec, scratch.earlier = rec.key, rec.spec, rec.earlier
	*in = *from
	x := &replayer{replay: &replay{rec: scratch, events: events}, judge: s, p: p, in: in}
	if s.entry.level < feature.Overlap {
		x.progress = in.progressAsReleased(base)
	} else {
		x.progress = in.progressAt(base)
	}
	in.history.own(firstAfter(base))
	late := 0
	for seq := range from.stepsAfter(base) {
		st := in.history.at(seq)
		st.shift = unplaced
		if st.is(arrivedLate) {
			late++
		}
	}
	x.oftenLate = late > 1
	in.resume(p, base)
	if in.history.has(base.LastSeq) && in.history.at(base.LastSeq).idled() {
		in.timedOut = base.LastSeq
	}
	return x
}

// progressAt returns that of a saved state. It looks back to a step that has the latest time so far.
func (in *instance) progressAt(base *statev1.SavedState) progress {
	at, h := progress{place: base.Seq, highest: base.Seq, latest: math.MinInt64, complete: true}, &in.history
	for seq, n := base.LastSeq, 0; h.has(seq) && n < MaxReplayed; seq, n = h.before(seq), n+1 {
		st := h.at(seq)
		if seq > 1 && (st.happened() != 0 || st.is(movable)) { // as in reachOf
			at.latest = max(at.latest, st.when(0, 0).Time)
		}
		at.complete = len(st.rare.GetMissingCauses()) == 0
		if st.is(newest) || !at.complete {
			break
		}
	}
	return at
}

// replayAsItIs replays an instance in the order that it has. The replay saves no states.
func (s *judge) replayAsItIs(rec *record, p *specState, base *statev1.SavedState) *replay {
	x := newReplayer(s, rec, p, rec.live, base, rec.live.eventsAfter(base, s.entry.level))
	for i := 0; i < len(x.events) && x.refused == nil; i++ {
		x.take(&x.events[i])
	}
	return x.replay
}

// takeAll judges the events in their order, and saves states on the way.
func (x *replayer) takeAll() {
	keptBack, save := x.keptBack(), x.saveAtPlace
	if x.judge.entry.level < feature.Overlap {
		save = x.saveAsReleased
	}
	for i := 0; i < len(x.events) && x.refused == nil; i++ {
		save(x.events[i:], keptBack)
		x.take(&x.events[i])
	}
}

// take judges an event next. It may give the event a bridge.
func (x *replayer) take(e *event) {
	s, in, now := x.judge, x.in, x.judge.entry.now
	s.replaying, x.judging = x.replay, e.seq
	defer func() { s.replaying, s.entry.now = nil, now }()

	kept := *in.history.at(e.seq)
	var room [2]planned
	steps, err := s.planAgain(room[:0], x.rec.key, x.p.wayOfNext(in, &kept), in.state, &kept)
	if err != nil {
		x.refused, x.stuck = err, e.seq
		return
	}
	var bridging []planned
	if len(steps) > 0 && steps[0].kind == stepMissed && !kept.bridges() {
		bridging, steps = steps[:1], steps[1:]
	}
	if len(bridging) > 0 && e.bridge == 0 {
		bridge := step{t: kept.t, time: now, given: kept.withoutData(), evidence: kept.of(bridging[0], false), shift: unplaced}
		in.addUnjudged(bridge, in.history.len()+1)
		e.bridge = in.seq
	}
	if e.bridge != 0 {
		x.placeNext(e.bridge, *in.history.at(e.bridge), bridging)
	}
	if e.seq > 1 {
		at := kept.when(0, 0).Time
		x.complete = x.complete && len(kept.rare.GetMissingCauses()) == 0
		kept.mark(newest, x.complete && at >= x.latest)
		x.latest = max(x.latest, at)
	}
	x.placeNext(e.seq, kept, steps)
	in.orderUnknown = in.orderUnknown || kept.againstTimes()
}

// placeNext gives a step the next place. Without a plan, the step did not happen there.
func (x *replayer) placeNext(seq uint64, kept step, plan []planned) {
	x.place++
	x.highest = max(x.highest, seq)
	if len(plan) > 0 {
		x.judge.judgeAgain(x.rec, x.p, seq, x.place, &kept, plan[0])
	} else {
		x.in.setAside(seq, x.place, kept)
	}
}

// keptBack returns the steps of the events that stand later than their times say.
func (x *replayer) keptBack() (list []uint64) {
	for _, e := range x.events {
		if x.in.history.at(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// stillToPlace reports whether a replay has yet to come to a step that is kept back from before a time. A replay from a state that
// is saved then would not see that the order is unknown.
func (in *instance) stillToPlace(keptBack []uint64, before int64) bool {
	return slices.ContainsFunc(keptBack, func(seq uint64) bool {
		st := in.history.at(seq)
		return st.shift == unplaced && st.when(0, 0).Time < before
	})
}

// planAgain is planSteps for the request of a step in a history.
func (s *judge) planAgain(steps []planned, key Key, p *specState, state string, st *step) ([]planned, *Error) {
	if state == "" {
		return append(steps, planned{t: *st.t}), nil
	}
	t := st.asked()
	t.From = cmp.Or(t.From, state)
	if t.To == "" && st.t.To != "" { // a target that was once the only one stays, if it is one of several now
		if targets := s.targets(p, t.From, t.Action); len(targets) > 1 && slices.Contains(targets, st.t.To) {
			t.To = st.t.To
		}
	}
	return s.planTransition(steps, key, p, state, t)
}

// judgeAgain judges the step seq of a replay at a place.
func (s *judge) judgeAgain(rec *record, p *specState, seq, place uint64, kept *step, plan planned) {
	in := rec.live
	req := request{
		again: seq, shift: int16(place - seq), step: plan.kind, admitted: true, given: kept.given, evidence: kept.evidence,
		arrived: kept.arrived(), sourced: kept.is(ofSource), missing: kept.rare.GetMissingCauses(), causes: kept.rare.GetCauses(),
	}
	req.cause = in.history.latestOf(req.causes)
	s.entry.now = kept.time
	_ = s.judgeStep(rec, p, plan.t, req) // a look-up refuses nothing
	st := in.history.at(seq)
	stillIdles := kept.idled() && kept.t.To == st.t.To // the next step withdraws it if it was in time
	if stillIdles && !(excuser{s, p, rec.key, in}).leavesIdlingUndecided(seq) {
		st.timedOut, in.timedOut = true, seq
	}
}

// setAside gives a place to a step of a replay that did not happen.
func (in *instance) setAside(seq, place uint64, st step) {
	t := *st.t
	if !st.bridges() {
		t = model.Transition{From: in.state, Action: t.Action, To: in.state}
	}
	in.history.set(seq, step{
		t: &t, time: st.time, given: st.given, evidence: st.evidence, shift: int16(place - seq), kind: stepSetAside, verdict: typesv1.Verdict_VERDICT_OK,
	})
}

// expireLike lets those open deadlines of a replay pass that were reported.
func (s *judge) expireLike(r *replay, p *specState, reported func(*statev1.RuleDeadline, *typesv1.Finding) bool) {
	if in := r.rec.live; r.refused == nil && len(in.rules.GetDeadlines()) > 0 {
		s.replaying = r
		s.takeResult(p, r.rec.key, in, p.ruleSet.ExpireIf(in.rules, reported))
		s.replaying = nil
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
