package logcheck

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// History is what a cluster keeps of the steps of an instance, oldest first, without gaps. It is not empty.
type History []*spexv1.Step

// Last returns the newest step.
func (h History) Last() *spexv1.Step { return h[len(h)-1] }

// At returns the step with a sequence number, nil if it is not kept.
func (h History) At(seq uint64) *spexv1.Step {
	if seq < h[0].GetSeq() || seq > h.Last().GetSeq() {
		return nil
	}
	return h[seq-h[0].GetSeq()]
}

func timeOf(s *spexv1.Step) time.Time {
	if s.GetEventTime() == nil {
		return time.Time{}
	}
	return s.GetEventTime().AsTime()
}

// HasOtherTimes reports whether a step of a plan is stored with another event time.
func (h History) HasOtherTimes(p *Plan) bool {
	for i := range p.Steps {
		if stored := h.At(p.Seq(i)); stored != nil && nanos(p.EventOf(i).Time) != nanos(timeOf(stored)) {
			return true
		}
	}
	return false
}

// Continue returns the plan of a case whose instance exists. The case may repeat stored steps, all of them or those from some time on,
// and may go on after the last one. Of several places that fit, it gets the one at which it repeats most. ok is false if none
// fits: the case has an event that belongs before the last stored step, and is none of them.
func (r *Reading) Continue(c eventlog.Case, gaps Gaps, h History) (p Plan, ok bool) {
	// The earlier export may have had another order, and other faults, for which it has taken repeats for steps or not.
	for _, c := range []eventlog.Case{c, r.inStoredOrder(c, h)} {
		for _, repeats := range []bool{gaps.Repeats, !gaps.Repeats} {
			p, ok = r.continueAs(c, Gaps{Repeats: repeats, OtherState: gaps.OtherState}, h)
			if ok {
				return p, true
			}
		}
	}
	return Plan{}, false
}

// inStoredOrder returns a copy of a case in which the stored events of each tie have the order of their steps, since two exports may list
// them differently. The other events keep their places.
func (r *Reading) inStoredOrder(c eventlog.Case, h History) eventlog.Case {
	c = c.Clone()
	for from, to := 0, 0; from < len(c.Events); from = to {
		to = tieEnd(c.Events, from)
		tied := c.Events[from:to]
		if len(tied) == 1 {
			continue
		}
		var stored []int // positions in tied, in the order of their steps
		taken, order := make([]bool, len(tied)), make([]int, len(tied))
		for _, s := range h {
			for i := range tied {
				if !taken[i] && r.isEventOf(s, &tied[i]) {
					stored, taken[i] = append(stored, i), true
					break
				}
			}
		}
		for i := range order {
			order[i] = i
			if taken[i] {
				order[i], stored = stored[0], stored[1:]
			}
		}
		c.Reorder(from, order)
	}
	return c
}

// isEventOf reports whether a stored step records an event, with the same data. A beginning has no data.
func (r *Reading) isEventOf(s *spexv1.Step, e *eventlog.Event) bool {
	return r.records(s, e) && (s.GetSeq() == 1 || sameData(e.Data.Map(), s.GetData(), r.def.GetData(), sameText))
}

// continueAs is Continue for the order that the events have, and for just these gaps.
func (r *Reading) continueAs(c eventlog.Case, gaps Gaps, h History) (p Plan, ok bool) {
	p = r.PlanWith(c, gaps)
	if first := h.At(1); first != nil {
		// The event is a step if it came after the beginning, or if an earlier replay has stored it as one.
		created := p.Start.Created && timeOf(first).Equal(p.Start.Time) && h.At(2).GetAction() != c.Events[0].Activity
		p.Steps = r.steps(c.Events, first.GetState(), created, gaps)
	}
	// Without the first step, only a step that is kept shows that the case is whole.
	if len(c.Events) == 0 || (h.At(1) != nil || p.Seq(len(p.Steps)) > h[0].GetSeq()) && p.fits(h, r.def.GetData()) {
		return p, true
	}
	begins := c.Events[0].Time
	for i, before := range h {
		if at := timeOf(before); at.IsZero() || begins.IsZero() || at.After(begins) || i+1 < len(h) && timeOf(h[i+1]).Before(begins) {
			continue
		}
		if p.After, p.Steps = before.GetSeq(), r.steps(c.Events, before.GetState(), false, gaps); p.fits(h, r.def.GetData()) {
			return p, true
		}
	}
	return Plan{}, false
}

// StoredWithOtherTimes returns the column whose times an earlier replay has given to the first events of a plan from Continue, or nil.
// The plan takes these events for new ones, and would store them a second time.
func (r *Reading) StoredWithOtherTimes(p *Plan, h History) *eventlog.Rival {
	last := h.Last().GetSeq()
	if p.After < last {
		return nil // it repeats stored steps by its own times
	}
	for i, v := range p.Rivals {
		if v.Times == nil || r.trailing[i] {
			continue
		}
		retimed, _ := r.withRival(p.Case, v, asTime)
		other, fits := r.Continue(retimed, Gaps{}, h)
		ends := other.After + uint64(len(other.Steps))
		if fits && last <= ends && ends < last+uint64(len(p.Steps)) {
			return v.Rival
		}
	}
	return nil
}

// FitsOnlyBeforeLast returns a new event of a plan from Continue that has the time of the last stored step, and that the specification
// allows before that step but not after it, or nil. The cluster would judge the event after the step, since it reorders a tie only if the
// step was stored as a part of it.
func (r *Reading) FitsOnlyBeforeLast(p *Plan, h History) *eventlog.Event {
	last := h.Last()
	before, at := h.At(last.GetSeq()-1), timeOf(last)
	if before == nil || at.IsZero() || r.log.Columns().Sequence != "" {
		return nil
	}
	if before.GetSeq() > p.After && timeOf(before).Equal(at) {
		return nil
	}
	stored := eventlog.Event{Activity: last.GetAction(), State: last.GetState()}
	for i := range p.Steps {
		e := p.Events[p.Steps[i].Event]
		isNewTie := p.Seq(i) > last.GetSeq() && e.Time.Equal(at)
		if isNewTie && r.fitsInOrder(before.GetState(), []eventlog.Event{e, stored}) && !r.fitsInOrder(last.GetState(), []eventlog.Event{e}) {
			return &e
		}
	}
	return nil
}

// fits reports whether the steps of a plan are the stored ones, as far as there are any, and whether the others are new.
func (p *Plan) fits(h History, fields []*typesv1.DataField) bool {
	// Two exports may have equal times in different orders. So the steps before the plan must not come again in it.
	var before History
	for seq := p.After; h.At(seq) != nil && seq > 1 && timeOf(h.At(seq)).Equal(p.Events[0].Time); seq-- {
		before = append(before, h.At(seq))
	}
	for i := range p.Steps {
		switch stored := h.At(p.Seq(i)); {
		case stored != nil && !p.is(i, stored, fields, sameText):
			return false
		case p.Seq(i) > h.Last().GetSeq() && slices.ContainsFunc(before, func(s *spexv1.Step) bool { return p.is(i, s, fields, sameValue) }):
			return false
		}
	}
	// Events that repeat a state have no step to compare. They repeat it only until the next stored step.
	next := h.At(p.Seq(len(p.Steps)))
	return next.GetEventTime() == nil || !p.Events[len(p.Events)-1].Time.After(timeOf(next))
}

// is reports whether the i-th step of a plan is a stored one. same compares the values of their data.
func (p *Plan) is(i int, stored *spexv1.Step, fields []*typesv1.DataField, same func(a, b string) bool) bool {
	s := p.Steps[i]
	return (s.From != "") == (stored.GetKind() == typesv1.StepKind_STEP_KIND_MISSED) &&
		cmp.Or(s.Action, stored.GetAction()) == stored.GetAction() && cmp.Or(s.To, stored.GetState()) == stored.GetState() &&
		nanos(p.EventOf(i).Time) == nanos(timeOf(stored)) && sameData(p.Data(i).Map(), stored.GetData(), fields, same)
}

// sameData also takes a value for the text that it was read from, which an earlier release has stored.
func sameData(read, stored map[string]string, fields []*typesv1.DataField, same func(a, b string) bool) bool {
	if maps.EqualFunc(read, stored, same) {
		return true
	}
	read, stored = maps.Clone(read), maps.Clone(stored)
	for _, f := range fields {
		if text, has := stored[f.GetName()]; has && eventlog.MayMean(f.GetType(), text, read[f.GetName()]) {
			delete(read, f.GetName())
			delete(stored, f.GetName())
		}
	}
	return maps.EqualFunc(read, stored, same)
}

func sameText(a, b string) bool { return a == b }

// sameValue also takes 10 and 10.00 for the same: an export in another format does not make an event a new one.
func sameValue(a, b string) bool {
	short := func(text string) string {
		if !strings.Contains(text, ".") {
			return text
		}
		return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return short(a) == short(b)
}
