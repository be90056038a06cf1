package fsm

import (
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Outcome says whether a step was fine.
type Outcome struct {
	// Conformance is "ok", "new", "forbidden", "unclear" or "pending". It is empty if the verdict is no longer kept.
	Conformance string
	// Origin is the earlier step that explains a forbidden one, nil if there is none.
	Origin *typesv1.Origin
	// Proof is set if only the run of the instance shows that the step is forbidden.
	Proof *typesv1.RunViolation
	// Findings has what rules and timeouts of states found at the step, with explanations; nil if nothing.
	Findings *Findings
}

// facts returns what decides the conformance of a step by itself. p and j may be nil.
func (sv *specVersionState) facts(t model.Transition, v typesv1.Verdict, judgement *typesv1.Judgement) conformance.Facts {
	specified := sv != nil && v != typesv1.Verdict_VERDICT_OK && sv.specifies(judgedTransition(t, judgement))
	return conformance.Facts{Verdict: v, Reason: judgement.GetReason(), Grade: judgement.GetGrade(), Specified: specified}
}

// recalled returns the conformance of a step of which only the request and the verdict are left. p may be nil.
func (sv *specVersionState) recalled(t model.Transition, v typesv1.Verdict, proven bool) string {
	f := sv.facts(t, v, nil)
	f.Proven = proven
	if sv != nil && lookup.Judges(sv.definition) && v != typesv1.Verdict_VERDICT_OK {
		// An allowed step has the graver verdict only in a model with gaps. In others, its cause forbade it.
		_, reason := sv.table().Find(t)
		missing, _ := sv.differences()
		found := reason == "" || t.To == "" && sv.table().Enables(t.From, t.Action)
		f.Specified = v == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT || found && missing > 0
	}
	if c := conformance.Of(f); c != conformance.Unclear {
		return c
	}
	return "" // only the judgement would tell
}

// conformanceAlone returns the conformance of a step without regard to its run.
func (sv *specVersionState) conformanceAlone(st *step) string {
	return conformance.Of(sv.facts(*st.t, st.verdict, st.judgement))
}

// conformanceAt returns the conformance of a step of a history. If only the run shows that the step is forbidden, it
// also returns the violation.
func (sv *specVersionState) conformanceAt(h *stepHistory, run *runState, seq uint64) (string, *runViolation) {
	st := h.at(seq)
	f := sv.facts(*st.t, st.verdict, st.judgement)
	alone, v := conformance.Of(f), run.provedBy(seq)
	if v == nil || alone == conformance.Forbidden && f.Reason != model.ReasonRunViolation {
		return alone, nil
	}
	if f.Proven = v.record.GetWhileLearning() || h.leftModel(seq); !f.Proven {
		return alone, nil
	}
	return conformance.Of(f), v
}

// outcomeAt returns the outcome of a step of a history, and its judgement in words.
func (sv *specVersionState) outcomeAt(h *stepHistory, run *runState, seq uint64) (Outcome, *typesv1.Judgement) {
	st := h.at(seq)
	c, proof := sv.conformanceAt(h, run, seq)
	t := *st.t
	if st.judgement.GetCauseSeq() != 0 {
		t = sv.ledFrom(st.judgement.GetCauseState(), t)
	}
	return Outcome{Conformance: c, Origin: st.origin, Proof: sv.violationMessage(proof)}, sv.withExplanation(t, st.judgement)
}

// conformanceOf returns the worst conformance of the steps of an instance.
func (sv *specVersionState) conformanceOf(in *instance) string {
	worst := conformance.Worse(conformance.OK, in.worst)
	if in.awaiting > 0 {
		worst = conformance.Worse(worst, conformance.Pending)
	}
	if in.offModel || in.run != nil && len(in.run.violations) > 0 { // in.worst lacks the steps of earlier feature levels
		for seq := max(in.history.first, in.migrated+1); seq <= in.seq && worst != conformance.Forbidden; seq++ {
			c, _ := sv.conformanceAt(&in.history, in.run, seq)
			worst = conformance.Worse(worst, c)
		}
	}
	return worst
}

// Outcome returns the outcome of the step that a report of a deviation or of a run violation is about, and its
// judgement in words. For other reports it returns nothing.
func (s *Shard) Outcome(r *statev1.ReportRecord) (Outcome, *typesv1.Judgement) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	version, t, judgement := s.judge.spec(SpecKeyOf(r.GetSpec())), transitionOf(r.GetTransition()), r.GetJudgement()
	f, o := version.facts(t, judgement.GetVerdict(), judgement), Outcome{Origin: r.GetOrigin()}
	if r.GetRunViolation() != nil {
		f.Proven, o.Proof = true, version.explainViolation(r.GetRunViolation())
	}
	o.Conformance = conformance.Of(f)
	return o, version.withExplanation(t, judgement)
}

// Allowed reports whether the specification allows the step that a report of a deviation is about.
//
// Deprecated: Use [Shard.Outcome].
func (s *Shard) Allowed(r *statev1.ReportRecord) bool {
	o, _ := s.Outcome(r)
	return o.Conformance == conformance.New
}

// policyRejects applies the error policy of the specification to the step of a result. By default it rejects only forbidden
// steps, and it rejects none that a learning model took.
func policyRejects(version *specVersionState, r *StepResult) bool {
	var policy *typesv1.ErrorPolicy
	if version != nil {
		policy = version.definition.GetErrorPolicy()
	}
	switch {
	case r.Conformance == conformance.Forbidden:
		learned := r.Verdict == typesv1.Verdict_VERDICT_OK && (r.Proof == nil || r.Proof.GetWhileLearning())
		return !learned && rejectsForbidden(policy)
	case r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT, r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT:
		f := version.facts(model.Transition{From: r.From, Action: r.Action, To: r.State}, r.Verdict, r.Judgement)
		gap := f.Specified || r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
		if gap && policy.GetCoverageGap() != typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED {
			return policy.GetCoverageGap() == typesv1.ErrorAction_ERROR_ACTION_REJECT
		}
		return policy.GetDeviationStillEquivalent() == typesv1.ErrorAction_ERROR_ACTION_REJECT
	}
	return false
}

// rejectsForbidden applies the error policy to a step that the specification does not allow.
func rejectsForbidden(p *typesv1.ErrorPolicy) bool {
	return p.GetDeviationNotEquivalent() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}
