package judge

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// OutcomeAt returns the outcome of a step of a history, and its judgement in words.
func (sv *SpecVersionState) OutcomeAt(h *StepHistory, run *RunState, seq uint64) (Outcome, *typesv1.Judgement) {
	st := h.At(seq)
	c, proof := sv.ConformanceAt(h, run, seq)
	t := *st.T
	if st.Judgement.GetCauseSeq() != 0 {
		t = sv.ledFrom(st.Judgement.GetCauseState(), t)
	}
	return Outcome{Conformance: c, Origin: st.Origin, Proof: sv.ViolationMessage(proof)}, sv.WithExplanation(t, st.Judgement)
}

// AddFindings adds the findings about a step to its outcome.
func (sv *SpecVersionState) AddFindings(o *Outcome, st *Step, id string, all VersionSpans) {
	var list []*typesv1.Finding
	for _, f := range st.Findings.List() {
		list = append(list, all.version(f.SpecVersion, sv).RuleSet.Explain(f, id))
	}
	if o.Findings = FindingsOf(list); st.Broken() {
		o.Conformance = conformance.Of(conformance.Facts{Proven: true})
	}
}

// ConformanceOf returns the worst conformance of the steps of an instance.
func (sv *SpecVersionState) ConformanceOf(in *Instance) string {
	worst := conformance.Worse(conformance.OK, in.Worst)
	if in.Awaiting > 0 {
		worst = conformance.Worse(worst, conformance.Pending)
	}
	if in.OffModel || in.Run != nil && len(in.Run.Violations) > 0 { // in.worst lacks the steps of earlier feature levels
		for seq := max(in.History.First, in.Migrated+1); seq <= in.Seq && worst != conformance.Forbidden; seq++ {
			c, _ := sv.ConformanceAt(&in.History, in.Run, seq)
			worst = conformance.Worse(worst, c)
		}
	}
	return worst
}

// ConformanceAt returns the conformance of a step of a history. If only the run shows that the step is forbidden, it
// also returns the violation.
func (sv *SpecVersionState) ConformanceAt(h *StepHistory, run *RunState, seq uint64) (string, *RunViolation) {
	st := h.At(seq)
	f := sv.Facts(*st.T, st.Verdict, st.Judgement)
	alone, v := conformance.Of(f), run.ProvedBy(seq)
	if v == nil || alone == conformance.Forbidden && f.Reason != model.ReasonRunViolation {
		return alone, nil
	}
	if f.Proven = v.Record.GetWhileLearning() || h.leftModel(seq); !f.Proven {
		return alone, nil
	}
	return conformance.Of(f), v
}

// ConformanceAlone returns the conformance of a step without regard to its run.
func (sv *SpecVersionState) ConformanceAlone(st *Step) string {
	return conformance.Of(sv.Facts(*st.T, st.Verdict, st.Judgement))
}

// Recalled returns the conformance of a step of which only the request and the verdict are left. p may be nil.
func (sv *SpecVersionState) Recalled(t model.Transition, v typesv1.Verdict, proven bool) string {
	f := sv.Facts(t, v, nil)
	f.Proven = proven
	if sv != nil && lookup.Judges(sv.Definition) && v != typesv1.Verdict_VERDICT_OK {
		// An allowed step has the graver verdict only in a model with gaps. In others, its cause forbade it.
		_, reason := sv.Table().Find(t)
		missing, _ := sv.differences()
		found := reason == "" || t.To == "" && sv.Table().Enables(t.From, t.Action)
		f.Specified = v == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT || found && missing > 0
	}
	if c := conformance.Of(f); c != conformance.Unclear {
		return c
	}
	return "" // only the judgement would tell
}

// Facts returns what decides the conformance of a step by itself. p and j may be nil.
func (sv *SpecVersionState) Facts(t model.Transition, v typesv1.Verdict, judgement *typesv1.Judgement) conformance.Facts {
	specified := sv != nil && v != typesv1.Verdict_VERDICT_OK && sv.Specifies(judgedTransition(t, judgement))
	return conformance.Facts{Verdict: v, Reason: judgement.GetReason(), Grade: judgement.GetGrade(), Specified: specified}
}

// A judgement that a shard makes itself is stored without its explanation, so that it takes little memory, and releases
// may word it differently. Readers add the words.

const (
	// maxCachedExplanations bounds a phrasebook.
	maxCachedExplanations = 1024
	// maxAllowedActions bounds Judgement.AllowedActions.
	maxAllowedActions = 20
)

// explanationCache keeps recent results of WithExplanation: a bad deploy repeats a few deviations many times.
type explanationCache struct {
	mu    sync.Mutex // guards known
	known map[explanationKey]*typesv1.Judgement
}

type explanationKey struct {
	t model.Transition
	j *typesv1.Judgement
}

// WithExplanation returns a judgement with its explanation. p may be nil.
func (sv *SpecVersionState) WithExplanation(t model.Transition, judgement *typesv1.Judgement) *typesv1.Judgement {
	if judgement.GetReason() == "" || judgement.GetExplanation() != "" {
		return judgement
	}
	if sv == nil || sv.Definition == nil || sv.Retired {
		judgement = proto.CloneOf(judgement)
		judgement.Explanation = fmt.Sprintf("%s deviated from a version of the specification that is retired.", t)
		return judgement
	}
	book, key := sv.explanations, explanationKey{t, judgement}
	book.mu.Lock()
	defer book.mu.Unlock()
	if known := book.known[key]; known != nil {
		return known
	}
	judgement = proto.CloneOf(judgement)
	judgement.Explanation = sv.explainReason(t, judgement.GetReason())
	if judgement.GetReason() != model.ReasonAllowed && judgement.GetReason() != model.ReasonUnknownTarget && lookup.Judges(sv.Definition) {
		actions := sv.Table().Actions(t.From)
		judgement.AllowedActions = actions[:min(len(actions), maxAllowedActions)]
	}
	if len(book.known) == maxCachedExplanations {
		clear(book.known)
	}
	book.known[key] = judgement
	return judgement
}

// explainReason explains a reason that the shard gave itself.
func (sv *SpecVersionState) explainReason(t model.Transition, reason string) string {
	switch {
	case reason == model.ReasonRunViolation:
		return fmt.Sprintf("Specification %q does not allow %s after the earlier steps of the instance.", sv.Key.Name, t)
	case lookup.Judges(sv.Definition), reason == model.ReasonNoTransition, reason == model.ReasonMissedStep, reason == model.ReasonUnknownTarget:
		return sv.Table().Explain(t, reason)
	case reason == model.ReasonActionNotInSpec:
		return fmt.Sprintf("Specification %q has no action %q.", sv.Key.Name, t.Action)
	}
	return ""
}
