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

// AfterForbidden reports whether the request of a step has also stored the step before it, which is forbidden.
func (sv *SpecVersionState) AfterForbidden(h *StepHistory, seq uint64, level uint32) bool {
	before := h.Before(seq)
	return h.Has(before) && h.At(before).belongsToNext(level) && sv.forbids(h.At(before))
}

// faultsAt returns the faults of an event that are no findings of rules.
func (sv *SpecVersionState) faultsAt(h *StepHistory, e historyRequest) (list []faultKey) {
	if sv.forbidsEvent(h, e) {
		list = append(list, faultKey{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.At(e.seq).MissedTransitionTimeout() {
		list = append(list, timeoutFault(e.seq))
	}
	return list
}

// forbidsEvent reports whether the step of an event is forbidden, or its bridge.
func (sv *SpecVersionState) forbidsEvent(h *StepHistory, e historyRequest) bool {
	return sv.forbids(h.At(e.seq)) || e.impliedSeq != 0 && sv.forbids(h.At(e.impliedSeq))
}

// hasRecentFault reports whether a step that can be judged again may be at fault.
func (sv *SpecVersionState) hasRecentFault(in *Instance) bool {
	oldest := in.History.FirstWith(FeatureFault, MaxReplayed)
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

// sameVerdict reports whether two steps count for the same transition, or the same deviation.
func (sv *SpecVersionState) sameVerdict(a, b *Step) bool {
	switch {
	case a.Kind == StepSetAside || b.Kind == StepSetAside:
		return a.Kind == b.Kind
	case *a.T != *b.T, a.Excused() != b.Excused(), a.Kind.afterGap() != b.Kind.afterGap(), a.Judgement.GetCauseState() != b.Judgement.GetCauseState():
		return false
	case sv.Accepted.Has(*a.T): // the step may have been a deviation until then
		return true
	case a.Origin.GetDeviates() != b.Origin.GetDeviates():
		return false
	}
	sameOrigin := !a.Origin.GetDeviates() || machine.TransitionOf(a.Origin.GetTransition()) == machine.TransitionOf(b.Origin.GetTransition())
	return sameOrigin && a.Judgement.GetReason() == b.Judgement.GetReason()
}

// TimeoutDueAfter returns when the transition timeout after a step ends.
func (sv *SpecVersionState) TimeoutDueAfter(st *Step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.Time)+st.ClockUncertainty(), st.Time) + sv.AgeLimits.Timeout
}

// keepsState reports whether a step leaves its instance in its state, wherever that is.
func (sv *SpecVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.Table().OnlyStays(asked.Action) && asked.To == asked.From
}

// UninsertedEvidence returns the evidence that a step keeps which is taken at the end for want of its place.
func (sv *SpecVersionState) UninsertedEvidence(e OrderEvidence) OrderEvidence {
	if sv.RuleSet.Follows() { // its fields must not pass for the newest ones
		e.Flags |= ArrivedLate
	}
	e.Flags &^= Movable
	return e
}

// ImpliesBeginning reports whether a request that may adopt would give an unknown instance an ordinary beginning.
func (sv *SpecVersionState) ImpliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := sv.FirstJudged(c, "")
	return first.Kind != StepAdopted
}

// beforeBeginning reports whether a time lies so far before the beginning of an instance that one of the two must be wrong.
func (sv *SpecVersionState) beforeBeginning(in *Instance, at int64) bool {
	if in.Adopted || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	dated := first.EventTime != 0 && !first.HasFlag(GuessedBeginning)
	return dated && at < min(first.EventTime, first.arrived())-max(rules.Skew, sv.AgeLimits.Tolerance)
}

// savedApart returns the usual number of steps between two saved states.
func (sv *SpecVersionState) savedApart() uint64 {
	return uint64(min(max(HistoryLimit(sv.Definition)/4, minSavedApart), MaxSavedApart))
}

// apartAtAge returns how many steps may lie between the saved states that are some steps back.
func (sv *SpecVersionState) apartAtAge(age uint64) uint64 {
	switch {
	case age <= denseSteps:
		return minSavedApart
	case age <= MaxReplayed+MaxSavedApart:
		return sv.savedApart()
	}
	return 2 * MaxSavedApart
}

// SameEventStepOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (sv *SpecVersionState) SameEventStepOf(in *Instance, next *Step) (sameEvent uint64) {
	h, at, nearest := &in.History, next.Happened(), sv.AgeLimits.Tolerance
	oldest := h.FirstSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.Seq; at != 0 && seq >= oldest; seq-- {
		st := h.At(seq)
		if st.Flags == 0 || seq == 1 && st.Kind != StepAdopted {
			continue
		}
		apart := max(st.Happened()-at, at-st.Happened())
		apart = minTimeApart(apart, st, next)
		if st.HasFlag(ReportedTwice) || st.isImplied() || st.HasFlag(OfSource) == next.HasFlag(OfSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.HasFlag(OfSource) && sv.SameEvent(next, st) || st.HasFlag(OfSource) && sv.SameEvent(st, next) {
			sameEvent, nearest = seq, apart
		}
	}
	return sameEvent
}

// SameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (sv *SpecVersionState) SameEvent(record, reported *Step) bool {
	r, t := record.asked(), reported.asked()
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
	return slices.ContainsFunc(sv.TransitionsFor(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}
