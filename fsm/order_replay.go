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

// eventsAfter returns the requests whose steps have sequence numbers above seq, in the order of their places.
func (in *instance) eventsAfter(seq uint64, level uint32) []event {
	events := make([]event, in.seq-seq)
	for n := seq + 1; n <= in.seq; n++ {
		events[in.history.place(n)-seq-1].seq = n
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
		if p.forbids(h.at(e.seq)) || e.bridge != 0 && p.forbids(h.at(e.bridge)) {
			list = append(list, fault{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
		}
		if h.at(e.seq).idled() {
			list = append(list, fault{seq: e.seq, kind: rules.Timeout})
		}
	}
	for _, f := range r.findings {
		metLater := level >= feature.Reconsider && f.Deadline != nil && r.net(f.fault, f.silent) <= 0
		if f.Kind != rules.Unchecked && !f.Withdrawn && !metLater {
			list = append(list, f.fault)
		}
	}
	return list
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

// replayFrom judges the events of an instance again, from a saved state. It changes neither the instance nor the record of its
// identifier. The caller still has to let those deadlines pass that the timers have reported.
func (s *judge) replayFrom(rec *record, p *specState, from *instance, base *statev1.SavedState, events []event) *replay {
	scratch, in := newInstance()
	scratch.key, scratch.spec, scratch.earlier = rec.key, rec.spec, rec.earlier
	*in = *from
	in.history.own(base.Seq + 1)
	for seq := base.Seq + 1; seq <= in.seq; seq++ {
		in.history.at(seq).shift = unplaced
	}
	in.resume(p, base)
	if in.history.has(base.LastSeq) && in.history.at(base.LastSeq).idled() {
		in.timedOut = base.LastSeq
	}
	r := &replay{rec: scratch, events: events}
	now := s.entry.now
	s.replaying = r
	defer func() { s.replaying, s.entry.now = nil, now }()

	place, highest := base.Seq, base.Seq
	isNewest := !in.history.has(base.LastSeq) || in.history.at(base.LastSeq).is(newest)
	latest := int64(math.MinInt64)
	if base.LastSeq > 1 && in.history.has(base.LastSeq) {
		latest = in.history.at(base.LastSeq).when(0, 0).Time
	}
	keptBack := s.keptBack(in, events)
	for i := range events {
		e := &events[i]
		if place == highest && !in.stillToPlace(keptBack, latest) {
			in.saveIfDue(p, place)
		}
		kept := *in.history.at(e.seq)
		var room [2]planned
		steps, err := s.planAgain(room[:0], rec.key, p, in.state, &kept)
		if err != nil {
			r.refused, r.stuck = err, e.seq
			return r
		}
		bridged := len(steps) > 0 && steps[0].kind == stepMissed && !kept.bridges()
		if bridged && e.bridge == 0 {
			bridge := step{t: kept.t, time: now, given: kept.withoutData(), evidence: kept.of(steps[0], false), shift: unplaced}
			in.addUnjudged(bridge, in.history.len()+1)
			e.bridge = in.seq
		}
		if e.bridge != 0 {
			place++
			bridge := *in.history.at(e.bridge)
			if bridged {
				s.judgeAgain(scratch, p, e.bridge, place, &bridge, steps[0])
				steps = steps[1:]
			} else {
				in.setAside(e.bridge, place, bridge)
			}
		}
		place++
		highest = max(highest, e.seq, e.bridge)
		if e.seq > 1 {
			at := kept.when(0, 0).Time
			isNewest = isNewest && len(kept.rare.GetMissingCauses()) == 0
			kept.mark(newest, isNewest && at >= latest)
			latest = max(latest, at)
		}
		if len(steps) > 0 {
			s.judgeAgain(scratch, p, e.seq, place, &kept, steps[0])
		} else {
			in.setAside(e.seq, place, kept)
		}
		in.orderUnknown = in.orderUnknown || kept.againstTimes()
	}
	return r
}

// keptBack returns the steps of those events that stand later than their times say, because of the clocks.
func (s *judge) keptBack(in *instance, events []event) (list []uint64) {
	if s.entry.level < feature.Reconsider {
		return nil
	}
	for _, e := range events {
		if in.history.at(e.seq).againstTimes() {
			list = append(list, e.seq)
		}
	}
	return list
}

// stillToPlace reports whether a replay has yet to come to a step that is kept back from before a time. No state may be saved then:
// a replay from that state would not see that the order is unknown.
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
	_ = s.judgeStep(rec, p, plan.t, req)                                // a look-up refuses nothing
	if st := in.history.at(seq); kept.idled() && kept.t.To == st.t.To { // the next step withdraws it if it was in time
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
