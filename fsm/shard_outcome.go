package fsm

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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

// A judgement that a shard makes itself is stored without its explanation, so that it takes little memory, and releases
// may word it differently. Readers add the words.

const (
	// maxCachedExplanations bounds a phrasebook.
	maxCachedExplanations = 1024
	// maxAllowedActions bounds Judgement.AllowedActions.
	maxAllowedActions = 20
)

// explanationCache keeps recent results of withExplanation: a bad deploy repeats a few deviations many times.
type explanationCache struct {
	mu    sync.Mutex // guards known
	known map[explanationKey]*typesv1.Judgement
}

type explanationKey struct {
	t model.Transition
	j *typesv1.Judgement
}

// withExplanation returns a judgement with its explanation. p may be nil.
func (sv *specVersionState) withExplanation(t model.Transition, judgement *typesv1.Judgement) *typesv1.Judgement {
	if judgement.GetReason() == "" || judgement.GetExplanation() != "" {
		return judgement
	}
	if sv == nil || sv.definition == nil || sv.retired {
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
	if judgement.GetReason() != model.ReasonAllowed && judgement.GetReason() != model.ReasonUnknownTarget && lookup.Judges(sv.definition) {
		actions := sv.table().Actions(t.From)
		judgement.AllowedActions = actions[:min(len(actions), maxAllowedActions)]
	}
	if len(book.known) == maxCachedExplanations {
		clear(book.known)
	}
	book.known[key] = judgement
	return judgement
}

// explainReason explains a reason that the shard gave itself.
func (sv *specVersionState) explainReason(t model.Transition, reason string) string {
	switch {
	case reason == model.ReasonRunViolation:
		return fmt.Sprintf("Specification %q does not allow %s after the earlier steps of the instance.", sv.key.Name, t)
	case lookup.Judges(sv.definition), reason == model.ReasonNoTransition, reason == model.ReasonMissedStep, reason == model.ReasonUnknownTarget:
		return sv.table().Explain(t, reason)
	case reason == model.ReasonActionNotInSpec:
		return fmt.Sprintf("Specification %q has no action %q.", sv.key.Name, t.Action)
	}
	return ""
}

func findingsOf(list []*typesv1.Finding) *Findings {
	if len(list) == 0 {
		return nil
	}
	return &Findings{list}
}

// addFindings adds the findings about a step to its outcome.
func (sv *specVersionState) addFindings(o *Outcome, st *step, id string, all versionSpans) {
	var list []*typesv1.Finding
	for _, f := range st.findings.List() {
		list = append(list, all.version(f.SpecVersion, sv).ruleSet.Explain(f, id))
	}
	if o.Findings = findingsOf(list); st.broken() {
		o.Conformance = conformance.Of(conformance.Facts{Proven: true})
	}
}

// unnamedReasonFlags has the flag for each kind of doubt that was counted without a name.
var unnamedReasonFlags = map[ledger.Outcome]uint64{ledger.OrderUnknown: uncheckedOrder, ledger.LacksStep: uncheckedExcused}

// uncheckedReasonsOf returns the doubts about an instance of p.
func (sv *specVersionState) uncheckedReasonsOf(in *instance) uncheckedReasons {
	d := uncheckedReasons{unchecked: in.rules.GetUnchecked(), flags: flagIf(in.missing.Has(missingstep.Restore), uncheckedRestored)}
	for _, one := range in.possibleDeviations() {
		if possible.IsUnnamed(one) { // the ledger knows how many instances a named one still has
			d.flags |= unnamedReasonFlags[possible.OutcomeOf(one)]
		}
	}
	impossible := in.rules.GetImpossibleSeq() != 0
	hasDoubts := d.unchecked != 0 || impossible
	if hasDoubts && sv.isFinal(in.state) && !in.hasSurelyStayed(MaxReplayed) {
		d.unchecked, impossible = sv.uncheckedAtTheEnd(in)
	}
	d.flags |= flagIf(impossible, uncheckedTime)
	for _, deadline := range in.rules.GetDeadlines() {
		unreported := deadline.Unreported && len(deadline.Earlier) == 0 && !deadline.Repeats
		switch {
		case !deadline.Overdue:
		case deadline.Rule == rules.StateTimeout:
			d.flags |= uncheckedTimeout | flagIf(unreported, uncheckedUnreportedTimeout)
		case unreported:
			d.unreported |= 1 << uint(deadline.Rule)
		}
	}
	if last := in.latest(); in.timedOut == last && in.history.has(last) {
		d.flags |= uncheckedTimeout | flagIf(in.stayIsUnreported(), uncheckedUnreportedTimeout)
	}
	return d
}

func (sv *specVersionState) isFinal(state string) bool {
	return sv.table().HasState(state) && sv.table().Final(state)
}

// uncheckedAtTheEnd returns what is unchecked in the step that finished an instance, and in later steps. To end these doubts with the
// instance would hide them before anyone could see them. If the history does not tell, all doubts stay.
func (sv *specVersionState) uncheckedAtTheEnd(in *instance) (unchecked uint64, impossible bool) {
	seq := in.latest()
	for n := 0; n < MaxReplayed && in.history.has(seq); n++ {
		st := in.history.at(seq)
		impossible = impossible || seq == in.rules.ImpossibleSeq
		for _, f := range st.findings.List() {
			if f.Kind == rules.Unchecked && !f.Withdrawn {
				unchecked |= 1 << uint(sv.ruleSet.Index(f.Rule))
			}
		}
		if st.t.From != in.state {
			return unchecked & in.rules.Unchecked, impossible
		}
		seq = in.history.before(seq)
	}
	return in.rules.Unchecked, in.rules.ImpossibleSeq != 0
}

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}
