package judge

import (
	"cmp"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// OutcomeAt returns what users are told about the step seq, which must still be in the history h: its outcome, without the findings of
// rules, and its judgement with the explaining sentence. run is the state of the instance's run, and may be nil.
func (sv *SpecVersionState) OutcomeAt(h *StepHistory, run *RunState, seq uint64) (Outcome, *typesv1.Judgement) {
	st := h.At(seq)
	c, proof := sv.ConformanceAt(h, run, seq)
	t := *st.T
	if st.Judgement.GetCauseSeq() != 0 {
		t = sv.transitionFrom(st.Judgement.GetCauseState(), t)
	}
	return Outcome{Conformance: c, Origin: st.Origin, Proof: sv.ViolationMessage(proof)}, sv.WithExplanation(t, st.Judgement)
}

// AddFindings adds the findings of the step st to its outcome o, each explained by the version that has made it. A broken rule makes the
// outcome forbidden. id is the id of the instance, and spans has its versions if it was migrated.
func (sv *SpecVersionState) AddFindings(o *Outcome, st *Step, id string, spans VersionSpans) {
	var list []*typesv1.Finding
	for _, f := range st.Findings.List() {
		list = append(list, spans.byNumber(f.SpecVersion, sv).RuleSet.Explain(f, id))
	}
	if o.Findings = FindingsOf(list); st.Broken() {
		o.Conformance = conformance.Of(conformance.Facts{Proven: true})
	}
}

// ExplainPossible returns the finding that the step seq of the instance id would have if its possible deviation d were proved, with the
// sentence of a proved one. It has no sentence if too little was kept. versionOf returns a version by its number, or nil if that is
// retired. judgedBy is the number to use if d keeps no finding for the step.
func ExplainPossible(d *possible.Deviation, id string, seq, judgedBy uint64, versionOf func(uint64) *SpecVersionState) *typesv1.Finding {
	f := possible.FindingAt(d, seq)
	version := versionOf(cmp.Or(f.GetSpecVersion(), judgedBy))
	switch {
	case d.GetKind() == ledger.Step:
		sentence := version.explainForbidden(machine.TransitionOf(d.Transition), f != nil)
		return &typesv1.Finding{Kind: ledger.Step, Seq: seq, Explanation: sentence}
	case f == nil:
		return &typesv1.Finding{Kind: d.GetKind(), Rule: d.GetRule(), Seq: seq}
	case version == nil:
		return (*rules.Set)(nil).Explain(f, id)
	}
	return version.RuleSet.Explain(f, id)
}

// explainForbidden returns the sentence that says why the version forbids the transition t, for a step that has no judgement. judged is
// set if this version is known to have judged the step. Otherwise the result is "" unless the transition alone is forbidden. sv may be nil.
func (sv *SpecVersionState) explainForbidden(t model.Transition, judged bool) string {
	if sv == nil || sv.Definition == nil || sv.Retired {
		return explainRetired(t)
	}
	table := sv.Table()
	_, reason := table.Find(t)
	ownNames := !lookup.Judges(sv.Definition) && !(table.HasState(t.From) && table.HasState(t.To))
	switch {
	case t.Action == spec.Missed:
		return table.Explain(t, model.ReasonMissedStep)
	case t.Action == spec.Unknown:
		return table.Explain(t, model.ReasonNoTransition)
	case reason != "" && !ownNames:
		return table.Explain(t, reason)
	case judged:
		return sv.explainReason(t, model.ReasonRunViolation)
	}
	return ""
}

// explainRetired returns the sentence for a deviating transition of a version that is retired.
func explainRetired(t model.Transition) string {
	return fmt.Sprintf("%s deviated from a version of the specification that is retired.", t)
}

// ConformanceOf returns the worst conformance of the steps of an instance.
func (sv *SpecVersionState) ConformanceOf(in *Instance) string {
	worst := conformance.Worse(conformance.OK, in.Worst)
	if in.Awaiting > 0 {
		worst = conformance.Worse(worst, conformance.Pending)
	}
	// The stored worst conformance (in.Worst) lacks the steps that earlier feature levels have judged, so the history is searched too.
	if in.OffModel || in.Run != nil && len(in.Run.Violations) > 0 {
		for seq := max(in.History.First, in.Migrated+1); seq <= in.Seq && worst != conformance.Forbidden; seq++ {
			c, _ := sv.ConformanceAt(&in.History, in.Run, seq)
			worst = conformance.Worse(worst, c)
		}
	}
	return worst
}

// ConformanceAt returns the conformance of the step seq, which must still be in the history h. If only the instance's whole run shows that
// the step is forbidden, it also returns that violation. run may be nil.
func (sv *SpecVersionState) ConformanceAt(h *StepHistory, run *RunState, seq uint64) (string, *RunViolation) {
	st := h.At(seq)
	f := sv.ConformanceFacts(*st.T, st.Verdict, st.Judgement)
	alone, v := conformance.Of(f), run.ViolationProvedBy(seq)
	if v == nil || alone == conformance.Forbidden && f.Reason != model.ReasonRunViolation {
		return alone, nil
	}
	if f.Proven = v.Record.GetWhileLearning() || h.leftModel(seq); !f.Proven {
		return alone, nil
	}
	return conformance.Of(f), v
}

// ConformanceAlone returns the conformance of a step's transition, without regard to the run of its instance or to rules.
func (sv *SpecVersionState) ConformanceAlone(st *Step) string {
	return conformance.Of(sv.ConformanceFacts(*st.T, st.Verdict, st.Judgement))
}

// ConformanceFromVerdict returns the conformance of a step that has left the history, so that only its transition and its verdict are
// known. proven is set if the instance's run forbids the step. It returns "" if that takes the details of the step's judgement, which have
// left the history with it. sv may be nil.
func (sv *SpecVersionState) ConformanceFromVerdict(t model.Transition, v typesv1.Verdict, proven bool) string {
	f := sv.ConformanceFacts(t, v, nil)
	f.Proven = proven
	if sv != nil && lookup.Judges(sv.Definition) && v != typesv1.Verdict_VERDICT_OK {
		// A step that the specification allows gets the verdict "not equivalent" only if the model lacks transitions of the specification.
		// If the model lacks none, the step must have been forbidden in the state after the step that it names as its cause.
		_, reason := sv.Table().Find(t)
		missing, _ := sv.countDifferences()
		found := reason == "" || t.To == "" && sv.Table().Enables(t.From, t.Action)
		f.Specified = v == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT || found && missing > 0
	}
	if c := conformance.Of(f); c != conformance.Unclear {
		return c
	}
	return "" // only the step's judgement would tell, and that has left the history
}

// ConformanceFacts returns the facts from which package conformance decides the conformance of a step, given its transition, its verdict
// and its judgement. It disregards the run of the step's instance. sv and judgement may be nil.
func (sv *SpecVersionState) ConformanceFacts(t model.Transition, v typesv1.Verdict, judgement *typesv1.Judgement) conformance.Facts {
	specified := sv != nil && v != typesv1.Verdict_VERDICT_OK && sv.Specifies(judgedTransition(t, judgement))
	return conformance.Facts{Verdict: v, Reason: judgement.GetReason(), Grade: judgement.GetGrade(), Specified: specified}
}

// A judgement that a shard makes itself is stored without its explanation, so that it takes little memory, and releases of Spex may word it
// differently. Readers add the sentence, with WithExplanation.

const (
	// maxCachedExplanations bounds the memory of a version's cache of judgements with their explaining sentences. A cache with this many is
	// emptied before it gets another.
	maxCachedExplanations = 1024
	// maxAllowedActions bounds the actions that the explanation of a forbidden step lists as those that its state would have allowed.
	maxAllowedActions = 20
)

// judgementTextCache keeps the judgements of deviating steps to which readers have recently added the explaining sentence, since a bad
// deploy repeats a few deviations many times. It is safe for concurrent use.
type judgementTextCache struct {
	mu    sync.Mutex // guards known
	known map[judgementTextKey]*typesv1.Judgement
}

// judgementTextKey identifies a cached explanation by the step's transition, and by the address of its stored judgement, which equal
// judgements share.
type judgementTextKey struct {
	t         model.Transition
	judgement *typesv1.Judgement
}

// WithExplanation returns the judgement of a step with the transition t, together with the sentence that explains it. It returns a copy if
// it has to add the sentence, and the caller must not change the result. sv and judgement may be nil.
func (sv *SpecVersionState) WithExplanation(t model.Transition, judgement *typesv1.Judgement) *typesv1.Judgement {
	if judgement.GetReason() == "" || judgement.GetExplanation() != "" {
		return judgement
	}
	if sv == nil || sv.Definition == nil || sv.Retired {
		judgement = proto.CloneOf(judgement)
		judgement.Explanation = explainRetired(t)
		return judgement
	}
	cache, key := sv.explanations, judgementTextKey{t, judgement}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if known := cache.known[key]; known != nil {
		return known
	}
	judgement = proto.CloneOf(judgement)
	judgement.Explanation = sv.explainReason(t, judgement.GetReason())
	if judgement.GetReason() != model.ReasonAllowed && judgement.GetReason() != model.ReasonUnknownTarget && lookup.Judges(sv.Definition) {
		actions := sv.Table().Actions(t.From)
		judgement.AllowedActions = actions[:min(len(actions), maxAllowedActions)]
	}
	if len(cache.known) == maxCachedExplanations {
		clear(cache.known)
	}
	cache.known[key] = judgement
	return judgement
}

// explainReason returns the sentence that says why a step with the transition t has deviated. reason is one of the Reason constants of
// package model. It words only the reasons that a shard finds while it applies a step, and returns "" for those that its leader finds for a
// learned model.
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
