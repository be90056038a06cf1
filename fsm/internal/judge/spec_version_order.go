package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// AtFault reports whether a step is forbidden, or has broken a rule.
func (sv *SpecVersionState) AtFault(st *Step) bool { return sv.forbids(st) || st.Broken() }

// forbids reports whether the transition of a step is forbidden.
func (sv *SpecVersionState) forbids(st *Step) bool {
	return st.Verdict != typesv1.Verdict_VERDICT_OK && sv.ConformanceAlone(st) == conformance.Forbidden
}

// AfterForbidden reports whether the request of the step seq has also stored an implied step before it, and that step is forbidden. level
// is the feature level.
func (sv *SpecVersionState) AfterForbidden(h *StepHistory, seq uint64, level uint32) bool {
	before := h.Before(seq)
	return h.Has(before) && h.At(before).isImpliedByNext(level) && sv.forbids(h.At(before))
}

// faultsAt returns the faults of a request in a history that are no findings of rules: a forbidden transition, and a missed transition
// timeout after its step.
func (sv *SpecVersionState) faultsAt(h *StepHistory, e requestSeqs) (list []faultKey) {
	if sv.forbidsRequest(h, e) {
		list = append(list, faultKey{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.At(e.seq).MissedTransitionTimeout() {
		list = append(list, timeoutFault(e.seq))
	}
	return list
}

// forbidsRequest reports whether the step of a request in a history is forbidden, or the implied step before it.
func (sv *SpecVersionState) forbidsRequest(h *StepHistory, e requestSeqs) bool {
	return sv.forbids(h.At(e.seq)) || e.impliedSeq != 0 && sv.forbids(h.At(e.impliedSeq))
}

// hasRecentFault reports whether one of the last MaxReplayed steps, which a replay can reach, may have a fault.
func (sv *SpecVersionState) hasRecentFault(in *Instance) bool {
	oldest := in.History.ScanStartFor(PropertyFault, MaxReplayed)
	for seq := in.Seq; seq >= oldest; seq-- {
		if in.History.At(seq).mayBeAtFault() {
			return true
		}
	}
	return false
}

// hasFaultyTransaction reports whether the latest step belongs to a transaction with several steps, of which one is at fault.
func (sv *SpecVersionState) hasFaultyTransaction(in *Instance) bool {
	h := &in.History
	last, steps, faulty := h.At(in.Latest()), 0, false
	for seq := in.Latest(); h.Has(seq) && steps < MaxReplayed && last.sameTransaction(h.At(seq)); seq = h.Before(seq) {
		steps++
		faulty = faulty || sv.AtFault(h.At(seq))
	}
	return steps > 1 && faulty
}

// sameVerdict reports whether two judged copies of a step count for the same transition, or for the same deviation. If so, a revision has
// nothing to correct.
func (sv *SpecVersionState) sameVerdict(a, b *Step) bool {
	switch {
	case a.Kind == StepSetAside || b.Kind == StepSetAside:
		return a.Kind == b.Kind
	case *a.T != *b.T, a.Excused() != b.Excused(), a.Kind.afterGap() != b.Kind.afterGap(), a.Judgement.GetCauseState() != b.Judgement.GetCauseState():
		return false
	case sv.Accepted.Has(*a.T): // the step may have been a deviation until a person accepted it
		return true
	case a.Origin.GetDeviates() != b.Origin.GetDeviates():
		return false
	}
	sameOrigin := !a.Origin.GetDeviates() || machine.TransitionOf(a.Origin.GetTransition()) == machine.TransitionOf(b.Origin.GetTransition())
	return sameOrigin && a.Judgement.GetReason() == b.Judgement.GetReason()
}

// TimeoutDueAfter returns when the transition timeout after a step ends.
func (sv *SpecVersionState) TimeoutDueAfter(st *Step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.Time)+st.ClockUncertainty(), st.Time) + sv.TimeSettings.Timeout
}

// keepsState reports whether a request leaves its instance in its state, whichever state that is. asked has only what the request itself
// says about its transition.
func (sv *SpecVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.Table().OnlyStays(asked.Action) && asked.To == asked.From
}

// UninsertedEvidence returns the order evidence to store with a late step that cannot get its rank, and is added at the end of the history
// instead. No replay may move that step.
func (sv *SpecVersionState) UninsertedEvidence(e OrderEvidence) OrderEvidence {
	if sv.RuleSet.Follows() { // rules must not take its fields for the newest values
		e.Flags |= ArrivedLate
	}
	e.Flags &^= Movable
	return e
}

// ImpliesBeginning reports whether an observation that may adopt an unknown instance would begin it instead, because the instance must be
// new.
func (sv *SpecVersionState) ImpliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := sv.FirstStepFor(c, "")
	return first.Kind != StepAdopted
}

// beforeBeginning reports whether the time at lies so far before the beginning of an instance that one of the two times must be wrong.
func (sv *SpecVersionState) beforeBeginning(in *Instance, at int64) bool {
	if in.Adopted || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	dated := first.EventTime != 0 && !first.HasFlag(GuessedBeginning)
	return dated && at < min(first.EventTime, first.arrived())-max(rules.Skew, sv.TimeSettings.Tolerance)
}

// savedStateInterval returns the usual number of steps between two saved states: a quarter of the history limit, within fixed bounds.
func (sv *SpecVersionState) savedStateInterval() uint64 {
	return uint64(min(max(HistoryLimit(sv.Definition)/4, minSavedApart), MaxSavedApart))
}

// savedStateIntervalAt returns how many steps may lie between two saved states that are age steps back. Older states are kept farther
// apart.
func (sv *SpecVersionState) savedStateIntervalAt(age uint64) uint64 {
	switch {
	case age <= denseSteps:
		return minSavedApart
	case age <= MaxReplayed+MaxSavedApart:
		return sv.savedStateInterval()
	}
	return 2 * MaxSavedApart
}

// SameEventStepOf returns the sequence number of the recent stored step that may tell of the same event as the new step next, or 0. One of
// the two must be from a source and the other from a program, and their times within the clock tolerance. Of several, it takes the nearest
// in time.
func (sv *SpecVersionState) SameEventStepOf(in *Instance, next *Step) (sameEvent uint64) {
	h, at, nearest := &in.History, next.Happened(), sv.TimeSettings.Tolerance
	oldest := h.ScanStartSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.Seq; at != 0 && seq >= oldest; seq-- {
		st := h.At(seq)
		if st.Flags == 0 || seq == 1 && st.Kind != StepAdopted {
			continue
		}
		apart := max(st.Happened()-at, at-st.Happened())
		apart = minTimeApart(apart, st, next)
		if st.HasFlag(ReportedTwice) || st.isImplied() || st.HasFlag(FromSource) == next.HasFlag(FromSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.HasFlag(FromSource) && sv.SameEvent(next, st) || st.HasFlag(FromSource) && sv.SameEvent(st, next) {
			sameEvent, nearest = seq, apart
		}
	}
	return sameEvent
}

// SameEvent reports whether record, a step from a source, may tell of the same event as reported, a step from a program. It compares their
// actions, states and data, and not their times.
func (sv *SpecVersionState) SameEvent(record, reported *Step) bool {
	r, t := record.requestedTransition(), reported.requestedTransition()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case sv.Table().OnlyStays(t.Action) && sv.RuleSet.Differ(t.Action, record.Data, reported.Data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.Database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(sv.TransitionsFor(t.Action, r.To), func(specified model.Transition) bool { return specified.From != specified.To })
}
