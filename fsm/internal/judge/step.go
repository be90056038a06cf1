package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// This file and packed_step.go have all that copies the fields of a step: from its command into the history, through a snapshot, and
// to readers.

// Step is one entry of a history. Its position in the history determines its sequence number.
type Step struct {
	// T points into a transition set of the machine if the model knows the step.
	T    *model.Transition
	Time int64
	StepInput
	OrderEvidence
	Verdict typesv1.Verdict
	// RankOffset is the place of the step in the order in which the steps happened, less its sequence number.
	RankOffset int16
	// TimedOut is set once the next step has not come in time.
	TimedOut bool
	Kind     StepKind
	// Judgement is immutable. It is nil for a step that needed no judgement.
	Judgement *typesv1.Judgement
	// Origin is immutable. It is nil unless an earlier step explains why this one is forbidden.
	Origin *typesv1.Origin
	// Findings is nil if rules and timeouts of states found nothing.
	Findings *Findings
}

// StepInput has what a history keeps of a request, besides its transition.
type StepInput struct {
	// EventTime is 0 if the caller gave none.
	EventTime int64
	Data      rules.Data
	Stamp     provenance.Stamp
}

func InputOf(c *statev1.Step) StepInput {
	return StepInput{EventTime: c.GetEventTime(), Data: rules.Data(c.GetData()), Stamp: provenance.Stamp(c.GetStamp())}
}

// WithoutData returns what a request gives to the steps that Spex derives from it.
func (g StepInput) WithoutData() StepInput {
	g.Data = ""
	return g
}

// StepKind is a typesv1.StepKind, as a history keeps it.
type StepKind uint8

const (
	StepReported = StepKind(typesv1.StepKind_STEP_KIND_UNSPECIFIED)
	StepInferred = StepKind(typesv1.StepKind_STEP_KIND_INFERRED)
	StepAdopted  = StepKind(typesv1.StepKind_STEP_KIND_ADOPTED)
	StepResynced = StepKind(typesv1.StepKind_STEP_KIND_RESYNCED)
	StepMissed   = StepKind(typesv1.StepKind_STEP_KIND_MISSED)
	StepSetAside = StepKind(typesv1.StepKind_STEP_KIND_SET_ASIDE)
)

// afterGap reports whether the step stands for any number of steps that nobody has seen, and that are taken to be fine.
func (k StepKind) afterGap() bool { return k == StepAdopted || k == StepResynced }

// jumps reports whether a step of this kind has no action of the program. No model learns it, and the run of its instance
// says nothing about the steps after it.
func (k StepKind) jumps(t *model.Transition) bool {
	return k != StepReported && (k != StepInferred || t.Action == spec.Unknown)
}

func (st *Step) Record() *statev1.StepRecord {
	return &statev1.StepRecord{
		Transition: machine.TransitionProto(*st.T), Time: st.Time, EventTime: st.EventTime, Verdict: st.Verdict, Judgement: st.Judgement, Origin: st.Origin, TimedOut: st.TimedOut,
		Data: string(st.Data), Findings: st.Findings.List(), Kind: typesv1.StepKind(st.Kind), Stamp: string(st.Stamp),
		Evidence: uint32(st.Flags), Source: st.Source, Database: uint32(st.Database), Shift: int32(st.RankOffset), Rare: st.Extra,
	}
}

// Late reports whether a step arrived after one that is taken to have happened later.
func (st *Step) Late() bool { return st.HasFlag(ArrivedLate) && !st.againstTimes() }

// Broken reports whether a step has broken a rule. What existing rows break counts only against a step that stands for unseen ones.
func (st *Step) Broken() bool {
	return st.Findings != nil && slices.ContainsFunc(st.Findings.list, func(f *typesv1.Finding) bool {
		return f.GetKind() == rules.Broken && (!f.GetExistingRows() || st.Kind.afterGap())
	})
}

// Excused reports whether the transition of a step is unchecked.
func (st *Step) Excused() bool { return st.hasExcuse(false) }

// hasExcuse reports whether the timeout after a step is unchecked, or else its transition.
func (st *Step) hasExcuse(ofTimeout bool) bool {
	for _, f := range st.Findings.List() {
		if isExcuse(f) && len(f.Key) > 0 == ofTimeout {
			return true
		}
	}
	return false
}

// eventOrLogTime returns the event time of a step, or else when it was stored.
func (st *Step) eventOrLogTime() int64 { return cmp.Or(st.EventTime, st.Time) }

// entered returns by when the result of lastMove had led to its state, or 0 if only the adoption or the resync itself tells.
func (st *Step) entered() int64 {
	if st.Kind.afterGap() {
		return st.Extra.GetEntered()
	}
	return st.eventOrLogTime() + st.ClockUncertainty()
}

// timeoutStart returns the event time from which the transition timeout after a step counts, or 0.
func (st *Step) timeoutStart() int64 { return cmp.Or(st.Extra.GetProgressed(), st.EventTime) }

// timeoutCountsFrom returns from when the transition timeout after a step counts.
func (st *Step) timeoutCountsFrom() typesv1.CountsFrom {
	if !st.Kind.afterGap() {
		return typesv1.CountsFrom_COUNTS_FROM_UNSPECIFIED
	}
	return rules.CountsFrom(st.Kind == StepAdopted, st.Extra.GetProgressed())
}

// onlyDeletes reports whether a step stands for rows that were deleted since a time, and keeps the state.
func (st *Step) onlyDeletes(since int64) bool {
	return st.Extra.GetDeletion() && st.T.From == st.T.To && st.Happened() >= since
}

// Findings has the findings about one step. It is immutable, and nil if there are none.
type Findings struct{ list []*typesv1.Finding }

func FindingsOf(list []*typesv1.Finding) *Findings {
	if len(list) == 0 {
		return nil
	}
	return &Findings{list}
}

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

// isExcuse reports whether a finding stands for an unchecked transition or timeout.
func isExcuse(f *typesv1.Finding) bool { return f.Kind == rules.Unchecked && f.Rule == "" }

// standsForFinding reports whether FaultExcuser.excuse has made a finding. Only its instance is counted.
func standsForFinding(f *typesv1.Finding) bool { return f.Reason == rules.MissingStep && f.Field == "" }

// IsForMissingStep reports whether a missing step has left a finding unchecked.
func IsForMissingStep(f *typesv1.Finding) bool {
	return f.Kind == rules.Unchecked && f.Reason == rules.MissingStep
}

// The replay of an instance with holes need not find what its history has. Marks may have been merged since, Spex may have seen a
// negative amount, or an earlier feature level has judged the steps.

// isHeldAgainstInstance reports whether a finding is held against its instance.
func isHeldAgainstInstance(f *typesv1.Finding) bool { return f.Kind != rules.Unchecked && !f.Withdrawn }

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
