package logcheck

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Misfit says why Continue has refused a case: which of its lines differs from the stored steps, and in what. show writes a time.
func (r *Reading) Misfit(c eventlog.Case, h History, show func(time.Time) string) string {
	const whole = "without times, the log must have the instance from its beginning"
	last := h.Last()
	untimed := timeOf(last).IsZero() || c.Events[0].Time.IsZero()
	name := func(action, state string, at time.Time) string {
		text := fmt.Sprintf("%q to %q", action, state)
		if r.mode == StatesAlone {
			text = strconv.Quote(state)
		} else if r.mode != ActionsAndStates {
			text = strconv.Quote(action)
		}
		if at.IsZero() {
			return text
		}
		return text + " at " + show(at)
	}
	stored := func(s *spexv1.Step) string { return name(s.GetAction(), s.GetState(), timeOf(s)) }
	// left has the stored steps that no line was found for so far.
	left := slices.DeleteFunc(slices.Clone(h), func(s *spexv1.Step) bool {
		return s.GetSeq() == 1 || s.GetKind() == typesv1.StepKind_STEP_KIND_MISSED
	})
	begun := false
	for i := range c.Events {
		e := &c.Events[i]
		line := fmt.Sprintf("line %d has %s", e.Line, name(e.Activity, e.State, e.Time))
		if !begun { // the export may begin later than the instance
			at := slices.IndexFunc(left, func(s *spexv1.Step) bool { return !timeOf(s).Before(e.Time) })
			if at < 0 {
				break
			}
			left = left[at:]
		}
		at := slices.IndexFunc(left, func(s *spexv1.Step) bool { return r.records(s, e) })
		switch {
		case len(left) == 0:
		case at == 0 || at > 0 && !begun && !untimed:
			if differs := dataDifference(e.Data.Map(), left[at].GetData()); differs != "" {
				return line + " with " + differs
			}
			left, begun = slices.Delete(left, at, at+1), true
			if at > 0 && slices.ContainsFunc(c.Events[i+1:], func(later eventlog.Event) bool { return r.records(left[at-1], &later) }) {
				return fmt.Sprintf("%s before %s, and the instance has them in the other order", line, stored(left[at-1]))
			}
			left = left[at:]
		case r.mode == StatesAlone && e.State == h.stateBefore(left[0]), i == 0 && r.creates(e), h.At(1) == nil && e.Time.Before(timeOf(h[0])):
			// The row is no step, or its step is no longer kept.
		case untimed:
			return whole
		case e.Time.Before(timeOf(left[0])):
			return fmt.Sprintf("%s, which is late: the instance lacks it, and has gone on with %s", line, stored(left[0]))
		default:
			return fmt.Sprintf("%s, where the instance has %s", line, stored(left[0]))
		}
	}
	if untimed {
		return whole
	}
	return fmt.Sprintf("up to the last one, %s, its steps or their old states are not the stored ones", stored(last))
}

// records reports whether a stored step is that of an event, whatever their data.
func (r *Reading) records(s *spexv1.Step, e *eventlog.Event) bool {
	return timeOf(s).Equal(e.Time) && (r.mode == StatesAlone || s.GetAction() == e.Activity) && (r.mode == ActionsAlone || s.GetState() == e.State)
}

// stateBefore returns the state before a step, or "" if it is not kept.
func (h History) stateBefore(s *spexv1.Step) string { return h.At(s.GetSeq() - 1).GetState() }

// dataDifference names the first field in which the data of an event differ from the stored ones, or returns "".
func dataDifference(logged, stored map[string]string) string {
	show := func(value string) string {
		if value == "" {
			return "no value"
		}
		return strconv.Quote(value)
	}
	fields := slices.AppendSeq(slices.Collect(maps.Keys(logged)), maps.Keys(stored))
	slices.Sort(fields)
	for _, field := range fields {
		if logged[field] != stored[field] {
			return fmt.Sprintf("%s for %q, and the stored step has %s", show(logged[field]), field, show(stored[field]))
		}
	}
	return ""
}
