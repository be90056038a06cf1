package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Step is one element of the history of an instance: a transition, what its request said, and what the judge found. Its position in the
// history determines its sequence number.
//
// Invariant: readers share stored steps. To change one, copy it and call StepHistory.Set, and replace what its pointers refer to.
//
// For example, "pay, at 10:01, amount 30" arrives at 10:03, as the third step of an order and after a step of 10:02. It is stored with T =
// unpaid --[pay]-> paid, EventTime 10:01, Time 10:03, the amount in Data, and RankOffset -1, since its rank is 2.
//
// A new field must be added wherever steps are copied: in PayloadOf and Step.Record, in the codec of package recordstore, and where package
// fsm loads snapshots and builds views.
type Step struct {
	// T is the transition. If the model knows it, T points into the model, so that steps share the memory.
	T *model.Transition
	// Time is when the step was stored, by the cluster's clock.
	Time int64
	StepPayload
	OrderEvidence
	// Verdict says whether the step's transition is allowed. It disregards the rules, whose results are in Findings.
	Verdict typesv1.Verdict
	// RankOffset is the rank of the step less its sequence number. It is 0 as long as steps arrive in order.
	RankOffset int16
	// TimedOut is set once a timeout has passed after this step, because the next step has not come in time.
	TimedOut bool
	Kind     StepKind
	// Judgement has the reason for the verdict. It is immutable, and nil for a step that needed no judgement, as most allowed ones do.
	Judgement *typesv1.Judgement
	// Origin is nil, or the earlier step that has led the instance to a wrong state, and so explains why this step is forbidden. It is
	// immutable.
	Origin *typesv1.Origin
	// Findings has what rules and the timeouts of states found at the step, and what is unchecked about it. It is nil if there is nothing.
	Findings *Findings
}

// StepPayload has the values that a sender gives with a step besides its transition, and that the history keeps.
type StepPayload struct {
	// EventTime is when the step happened, or 0 if the sender gave no time.
	EventTime int64
	// Data has the values that rules read, such as an amount.
	Data rules.Data
	// Stamp says where the step came from: the sender's service, release and replica, the transaction and the trace.
	Stamp provenance.Stamp
}

// PayloadOf returns the event time, the data and the stamp of a step command.
func PayloadOf(c *statev1.Step) StepPayload {
	return StepPayload{EventTime: c.GetEventTime(), Data: rules.Data(c.GetData()), Stamp: provenance.Stamp(c.GetStamp())}
}

// WithoutData returns the input with its data removed. If Spex derives several steps from one request, such as an implied step before the
// request's own, only the request's own step has the data, and the others get this.
func (input StepPayload) WithoutData() StepPayload {
	input.Data = ""
	return input
}

// StepKind says how a step came into a history: reported by its sender, or derived by Spex. It is a typesv1.StepKind in one byte.
type StepKind uint8

const (
	// StepReported: the sender named the action, or the step begins the instance.
	StepReported = StepKind(typesv1.StepKind_STEP_KIND_UNSPECIFIED)
	// StepInferred: the request named only a state, and Spex found the action. That is spec.Unknown if no action leads there.
	StepInferred = StepKind(typesv1.StepKind_STEP_KIND_INFERRED)
	// StepAdopted: the step adopts an instance that already existed, in the state in which Spex first saw it.
	StepAdopted = StepKind(typesv1.StepKind_STEP_KIND_ADOPTED)
	// StepResynced: the step is a resync. It leads to the state in which the instance was found after a gap in its source.
	StepResynced = StepKind(typesv1.StepKind_STEP_KIND_RESYNCED)
	// StepImplied: a request has named an old state other than the one that the instance was in. Spex puts this step before that request's
	// own, to lead there. Its action is spec.Missed.
	StepImplied = StepKind(typesv1.StepKind_STEP_KIND_MISSED)
	// StepSetAside: Spex had derived the step from a source's record, and a late step has shown that it did not happen. It stays in the
	// history, but counts for nothing.
	StepSetAside = StepKind(typesv1.StepKind_STEP_KIND_SET_ASIDE)
)

// afterGap reports whether the step is an adoption or a resync. These stand for any number of steps that Spex has not seen, and that are
// taken to be fine.
func (k StepKind) afterGap() bool { return k == StepAdopted || k == StepResynced }

// jumps reports whether a step of this kind with the transition t has no action of the program: it is an adoption, a resync, an implied
// step, or one whose action could not be inferred. No model learns such a step, and after it the run of its instance may be anywhere.
func (k StepKind) jumps(t *model.Transition) bool {
	return k != StepReported && (k != StepInferred || t.Action == spec.Unknown)
}

// Record returns the step in the form in which a snapshot of the shard stores it.
func (st *Step) Record() *statev1.StepRecord {
	return &statev1.StepRecord{
		Transition: machine.TransitionProto(*st.T), Time: st.Time, EventTime: st.EventTime,
		Verdict: st.Verdict, Judgement: st.Judgement, Origin: st.Origin, TimedOut: st.TimedOut,
		Data: string(st.Data), Findings: st.Findings.List(), Kind: typesv1.StepKind(st.Kind), Stamp: string(st.Stamp),
		Evidence: uint32(st.Flags), Source: st.Source, Database: uint32(st.Database), Shift: int32(st.RankOffset), Rare: st.Extra,
	}
}

// Late reports whether a step arrived after one that is taken to have happened later.
func (st *Step) Late() bool { return st.HasFlag(ArrivedLate) && !st.againstTimes() }

// Broken reports whether a step has broken a rule. If the database rows of a backfill break a rule, that counts only if the step is an
// adoption or a resync, which stands for the unseen steps behind those rows.
func (st *Step) Broken() bool {
	return st.Findings != nil && slices.ContainsFunc(st.Findings.list, func(f *typesv1.Finding) bool {
		return f.GetKind() == rules.Broken && (!f.GetExistingRows() || st.Kind.afterGap())
	})
}

// tallied reports whether the step is included in the counters of how often each transition was taken (Judge.Tallies).
func (st *Step) tallied() bool {
	judged := st.Kind != StepSetAside && !st.Kind.afterGap() && !st.Excused()
	return judged && (st.Verdict == typesv1.Verdict_VERDICT_OK || st.Judgement.GetCauseSeq() != 0)
}

// mayBeAtFault is a cheap filter for faults. It is true for each step that has a fault, even one about which a search for another order has
// given up, and false for most other steps.
func (st *Step) mayBeAtFault() bool {
	return st.Verdict != typesv1.Verdict_VERDICT_OK || st.Findings != nil || st.TimedOut || len(st.Extra.GetUndecided()) > 0
}

// MissedTransitionTimeout reports whether the transition timeout passed after this step, before the next step came. A timeout that the
// specification sets for a single state does not count: package rules finds those.
func (st *Step) MissedTransitionTimeout() bool {
	return st.TimedOut && !slices.ContainsFunc(st.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn })
}

// Excused reports whether the transition of a step is unchecked, because a missing step may explain it.
func (st *Step) Excused() bool { return st.hasExcuse(false) }

// hasOwnVerdict reports whether the verdict of the step is about its transition: it is not set aside, not excused, and no search for
// another order has given up on it.
func (st *Step) hasOwnVerdict() bool {
	return st.Kind != StepSetAside && !st.Excused() && len(st.Extra.GetUndecided()) == 0
}

// hasExcuse reports whether a fault of the step is excused, so that the step has an unchecked finding in its place. If ofTimeout is set, it
// asks about the timeout after the step, and otherwise about the step's transition.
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

// enteredBy returns by when the instance had entered the target state of st. st must be the last step that has changed the state, or may
// have (StepHistory.lastMove). For an adoption or a resync it returns 0, unless database rows have told that time.
func (st *Step) enteredBy() int64 {
	if st.Kind.afterGap() {
		return st.Extra.GetEntered()
	}
	return st.eventOrLogTime() + st.ClockUncertainty()
}

// timeoutStart returns the time from which the transition timeout after a step counts. That is its event time, or for an adoption or a
// resync the time of the instance's last progress, if its database rows tell that. It returns 0 if the step has neither.
func (st *Step) timeoutStart() int64 { return cmp.Or(st.Extra.GetProgressed(), st.EventTime) }

// timeoutCountsFrom tells users, in a finding, from when the transition timeout after an adoption or a resync has counted: from that step
// itself, or from a time in the instance's database rows. It returns UNSPECIFIED for other steps.
func (st *Step) timeoutCountsFrom() typesv1.CountsFrom {
	if !st.Kind.afterGap() {
		return typesv1.CountsFrom_COUNTS_FROM_UNSPECIFIED
	}
	return rules.CountsFrom(st.Kind == StepAdopted, st.Extra.GetProgressed())
}

// onlyDeletes reports whether a step stands only for the deletion of database rows, keeps the state, and happened no earlier than the time
// in the parameter since.
func (st *Step) onlyDeletes(since int64) bool {
	return st.Extra.GetDeletion() && st.T.From == st.T.To && st.Happened() >= since
}

// Findings has the findings about one step, such as broken rules, missed deadlines and what is unchecked. It is immutable, and nil if there
// are none.
type Findings struct{ list []*typesv1.Finding }

// FindingsOf wraps a list of findings, which the caller must not change afterwards. It returns nil for an empty list.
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

// Rules returns the names of the rules that have a finding of the given kind.
func (f *Findings) Rules(kind typesv1.ReportKind) (names []string) {
	for _, one := range f.List() {
		if one.GetKind() == kind && !isExcuse(one) {
			names = append(names, one.GetRule())
		}
	}
	return names
}

// isExcuse reports whether a finding says that a transition or a timeout is unchecked, as opposed to a rule.
func isExcuse(f *typesv1.Finding) bool { return f.Kind == rules.Unchecked && f.Rule == "" }

// standsForExcusedFault reports whether f is an unchecked finding that replaces a fault which a missing step would explain. Such a finding
// is not counted by itself: only its instance is, under a possible deviation.
func standsForExcusedFault(f *typesv1.Finding) bool {
	return f.Reason == rules.MissingStep && f.Field == ""
}

// IsForMissingStep reports whether a finding says that something is unchecked because a step is missing.
func IsForMissingStep(f *typesv1.Finding) bool {
	return f.Kind == rules.Unchecked && f.Reason == rules.MissingStep
}

// isHeldAgainstInstance reports whether a finding is a fault that counts: it is neither unchecked nor withdrawn.
//
// If an instance has missing steps, a replay may fail to find such a fault again, since these steps can seem to explain more than they did
// when it was found. Two of their entries may have been merged into a vaguer one, Spex may have seen that amounts can be negative, or an
// earlier feature level may have judged the steps.
func isHeldAgainstInstance(f *typesv1.Finding) bool { return f.Kind != rules.Unchecked && !f.Withdrawn }

// Outcome says whether a step was fine, and if not, why. It is what a response or a view of a history tells about the step.
type Outcome struct {
	// Conformance is "ok", "new", "forbidden", "unclear" or "pending". It is empty if the verdict is no longer kept.
	Conformance string
	// Origin is nil, or the earlier step that has led the instance to a wrong state, and so explains why this step is forbidden.
	Origin *typesv1.Origin
	// Proof is set if the step is not forbidden by itself, but only as part of the instance's run. It describes how that run violates the
	// specification.
	Proof *typesv1.RunViolation
	// Findings has what rules and timeouts of states found at the step, with explanations; nil if nothing.
	Findings *Findings
}
