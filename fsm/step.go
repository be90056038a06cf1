package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// excused reports whether the transition of a step is unchecked.
func (st *step) excused() bool { return st.hasExcuse(false) }

// hasExcuse reports whether the timeout after a step is unchecked, or else its transition.
func (st *step) hasExcuse(ofTimeout bool) bool {
	for _, f := range st.findings.List() {
		if isExcuse(f) && len(f.Key) > 0 == ofTimeout {
			return true
		}
	}
	return false
}

// isExcuse reports whether a finding stands for an unchecked transition or timeout.
func isExcuse(f *typesv1.Finding) bool { return f.Kind == rules.Unchecked && f.Rule == "" }

// eventOrLogTime returns the event time of a step, or else when it was stored.
func (st *step) eventOrLogTime() int64 { return cmp.Or(st.eventTime, st.time) }

// entered returns by when the result of lastMove had led to its state, or 0 if only the adoption or the resync itself tells.
func (st *step) entered() int64 {
	if st.kind.afterGap() {
		return st.extra.GetEntered()
	}
	return st.eventOrLogTime() + st.clockUncertainty()
}

// timeoutStart returns the event time from which the transition timeout after a step counts, or 0.
func (st *step) timeoutStart() int64 { return cmp.Or(st.extra.GetProgressed(), st.eventTime) }

// timeoutCountsFrom returns from when the transition timeout after a step counts.
func (st *step) timeoutCountsFrom() typesv1.CountsFrom {
	if !st.kind.afterGap() {
		return typesv1.CountsFrom_COUNTS_FROM_UNSPECIFIED
	}
	return rules.CountsFrom(st.kind == stepAdopted, st.extra.GetProgressed())
}

// onlyDeletes reports whether a step stands for rows that were deleted since a time, and keeps the state.
func (st *step) onlyDeletes(since int64) bool {
	return st.extra.GetDeletion() && st.t.From == st.t.To && st.happened() >= since
}

// Findings has the findings about one step. It is immutable, and nil if there are none.
type Findings struct{ list []*typesv1.Finding }

// List returns the findings in the order in which they were made. The caller must not change them.
func (f *Findings) List() []*typesv1.Finding {
	if f == nil {
		return nil
	}
	return f.list
}

// Rules returns the names of the rules with a finding of a kind.
func (f *Findings) Rules(kind typesv1.ReportKind) (names []string) {
	for _, one := range f.List() {
		if one.GetKind() == kind && !isExcuse(one) {
			names = append(names, one.GetRule())
		}
	}
	return names
}

// broken reports whether a step has broken a rule. What existing rows break counts only against a step that stands for unseen ones.
func (st *step) broken() bool {
	return st.findings != nil && slices.ContainsFunc(st.findings.list, func(f *typesv1.Finding) bool {
		return f.GetKind() == rules.Broken && (!f.GetExistingRows() || st.kind.afterGap())
	})
}

// This file and packed_step.go have all that copies the fields of a step: from its command into the history, through a snapshot, and
// to readers.

// step is one entry of a history. Its position in the history determines its sequence number.
type step struct {
	// t points into a transition set of the machine if the model knows the step.
	t    *model.Transition
	time int64
	stepInput
	orderEvidence
	verdict typesv1.Verdict
	// rankOffset is the place of the step in the order in which the steps happened, less its sequence number.
	rankOffset int16
	// timedOut is set once the next step has not come in time.
	timedOut bool
	kind     stepKind
	// judgement is immutable. It is nil for a step that needed no judgement.
	judgement *typesv1.Judgement
	// origin is immutable. It is nil unless an earlier step explains why this one is forbidden.
	origin *typesv1.Origin
	// findings is nil if rules and timeouts of states found nothing.
	findings *Findings
}

// stepInput has what a history keeps of a request, besides its transition.
type stepInput struct {
	// eventTime is 0 if the caller gave none.
	eventTime int64
	data      rules.Data
	stamp     provenance.Stamp
}

func inputOf(c *statev1.Step) stepInput {
	return stepInput{eventTime: c.GetEventTime(), data: rules.Data(c.GetData()), stamp: provenance.Stamp(c.GetStamp())}
}

// withoutData returns what a request gives to the steps that Spex derives from it.
func (g stepInput) withoutData() stepInput {
	g.data = ""
	return g
}

func (st *step) record() *statev1.StepRecord {
	return &statev1.StepRecord{
		Transition: transitionProto(*st.t), Time: st.time, EventTime: st.eventTime, Verdict: st.verdict, Judgement: st.judgement, Origin: st.origin, TimedOut: st.timedOut,
		Data: string(st.data), Findings: st.findings.List(), Kind: typesv1.StepKind(st.kind), Stamp: string(st.stamp),
		Evidence: uint32(st.flags), Source: st.source, Database: uint32(st.database), Shift: int32(st.rankOffset), Rare: st.extra,
	}
}

// late reports whether a step arrived after one that is taken to have happened later.
func (st *step) late() bool { return st.hasFlag(arrivedLate) && !st.againstTimes() }

// stepKind is a typesv1.StepKind, as a history keeps it.
type stepKind uint8

const (
	stepReported = stepKind(typesv1.StepKind_STEP_KIND_UNSPECIFIED)
	stepInferred = stepKind(typesv1.StepKind_STEP_KIND_INFERRED)
	stepAdopted  = stepKind(typesv1.StepKind_STEP_KIND_ADOPTED)
	stepResynced = stepKind(typesv1.StepKind_STEP_KIND_RESYNCED)
	stepMissed   = stepKind(typesv1.StepKind_STEP_KIND_MISSED)
	stepSetAside = stepKind(typesv1.StepKind_STEP_KIND_SET_ASIDE)
)

// afterGap reports whether the step stands for any number of steps that nobody has seen, and that are taken to be fine.
func (k stepKind) afterGap() bool { return k == stepAdopted || k == stepResynced }

// jumps reports whether a step of this kind has no action of the program. No model learns it, and the run of its instance
// says nothing about the steps after it.
func (k stepKind) jumps(t *model.Transition) bool {
	return k != stepReported && (k != stepInferred || t.Action == spec.Unknown)
}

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
