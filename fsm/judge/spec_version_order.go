package judge

import (
	"cmp"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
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

// faultsAt returns those faults of the request e in a history that are no findings of rules: a forbidden transition, and a missed
// transition timeout after its step.
func (sv *SpecVersionState) faultsAt(h *StepHistory, e ownAndImpliedSeq) (list []faultKey) {
	if sv.forbidsRequest(h, e) {
		list = append(list, faultKey{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.At(e.seq).MissedTransitionTimeout() {
		list = append(list, timeoutFault(e.seq))
	}
	return list
}

// forbidsRequest reports whether the step of a request in a history is forbidden, or the implied step before it.
func (sv *SpecVersionState) forbidsRequest(h *StepHistory, e ownAndImpliedSeq) bool {
	return sv.forbids(h.At(e.seq)) || e.impliedSeq != 0 && sv.forbids(h.At(e.impliedSeq))
}

// hasRecentFault reports whether one of the latest steps of an instance may have a fault. It looks as far back as a replay usually reaches
// (MaxReplayed steps).
func (sv *SpecVersionState) hasRecentFault(in *Instance) bool {
	oldest := in.History.ScanStartFor(PropertyFault, MaxReplayed)
	for seq := in.Seq; seq >= oldest; seq-- {
		if in.History.At(seq).mayBeAtFault() {
			return true
		}
	}
	return false
}

// hasFaultyTransaction reports whether the latest step of an instance belongs to a database transaction with several steps, of which one is
// forbidden or has broken a rule.
func (sv *SpecVersionState) hasFaultyTransaction(in *Instance) bool {
	h := &in.History
	last, steps, faulty := h.At(in.Latest()), 0, false
	for seq := in.Latest(); h.Has(seq) && steps < MaxReplayed && last.sameTransaction(h.At(seq)); seq = h.Before(seq) {
		steps++
		faulty = faulty || sv.AtFault(h.At(seq))
	}
	return steps > 1 && faulty
}

// sameVerdict reports whether a and b, the same step as two replays or histories have judged it, count for the same transition, or for the
// same deviation. If so, a revision has nothing to correct.
func (sv *SpecVersionState) sameVerdict(a, b *Step) bool {
	switch {
	case a.Kind == StepSetAside || b.Kind == StepSetAside:
		return a.Kind == b.Kind
	case *a.T != *b.T, a.Excused() != b.Excused(), a.Kind.afterGap() != b.Kind.afterGap(), a.Judgement.GetCauseState() != b.Judgement.GetCauseState():
		return false
	case sv.Accepted.Has(*a.T): // the verdicts may differ only because a person has accepted the transition since
		return true
	case a.Origin.GetDeviates() != b.Origin.GetDeviates():
		return false
	}
	sameOrigin := !a.Origin.GetDeviates() || machine.TransitionOf(a.Origin.GetTransition()) == machine.TransitionOf(b.Origin.GetTransition())
	return sameOrigin && a.Judgement.GetReason() == b.Judgement.GetReason()
}

// TimeoutDueAfter returns the time by which another step must follow the step st, or else the instance misses its transition timeout.
func (sv *SpecVersionState) TimeoutDueAfter(st *Step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.Time)+st.ClockUncertainty(), st.Time) + sv.TimeSettings.Timeout
}

// keepsState reports whether a request leaves its instance in its state, whichever state that is, as a comment on an order does. asked is
// the request's transition with only what its sender has named; a state or action that Spex would derive is empty.
func (sv *SpecVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.Table().OnlyStays(asked.Action) && asked.To == asked.From
}

// UninsertedEvidence returns the order evidence to store with a late step that cannot get its rank, and is added at the end of the history
// instead. No replay may move that step.
func (sv *SpecVersionState) UninsertedEvidence(e OrderEvidence) OrderEvidence {
	// The step is flagged as late, so that rules which read previous values do not take its fields for the newest ones.
	if sv.RuleSet.Follows() {
		e.Flags |= ArrivedLate
	}
	e.Flags &^= Movable
	return e
}

// ImpliesBeginning reports whether the observation c, which is allowed to adopt an unknown instance, would begin it instead, because it
// shows that the instance must be new.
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

// savedStateInterval returns the usual number of steps between two saved states of an instance: a quarter of the steps that the
// specification lets a history keep, within fixed bounds.
func (sv *SpecVersionState) savedStateInterval() uint64 {
	return uint64(min(max(HistoryLimit(sv.Definition)/4, minSavedApart), MaxSavedApart))
}

// savedStateIntervalAt returns how many steps may lie between two saved states of an instance, given how many steps have come since (the
// parameter age). Older states are kept farther apart.
func (sv *SpecVersionState) savedStateIntervalAt(age uint64) uint64 {
	switch {
	case age <= denseSteps:
		return minSavedApart
	case age <= MaxReplayed+MaxSavedApart:
		return sv.savedStateInterval()
	}
	return 2 * MaxSavedApart
}
