package fsm

import (
	"iter"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// missingBeforeStep is the rules.MissingStepInfo of one step. That is a step of the history, or else the next one.
type missingBeforeStep struct {
	excuser faultExcuser
	seq     uint64
	missing missingstep.Steps
}

func (x faultExcuser) missingBefore(seq uint64) *missingBeforeStep {
	h := &missingBeforeStep{excuser: x, seq: seq}
	if len(x.in.missing) > 0 && x.in.history.has(seq) {
		h.missing = x.missingStepsBefore(seq, x.in.history.at(seq))
	}
	return h
}

// Missing implements rules.MissingStepInfo.
func (h *missingBeforeStep) Missing() missingstep.Steps { return h.missing }

// MayHave implements rules.MissingStepInfo.
func (h *missingBeforeStep) MayHave(action string) bool {
	return slices.Contains(h.excuser.in.possible.GetActions(), action)
}

// OtherStates implements rules.MissingStepInfo.
func (h *missingBeforeStep) OtherStates() []string {
	if !h.excuser.in.history.has(h.seq) {
		return nil
	}
	return h.excuser.in.history.at(h.seq).extra.GetOtherStates()
}

// keepOtherStates lets a step keep the other states that the instance may be in now, if they matter to a rule or its deadline.
func (x faultExcuser) keepOtherStates(seq uint64) {
	st, states := *x.in.history.at(seq), x.in.possible.GetStates()
	if x.judge.entry.level < feature.Bounds || slices.Equal(states, st.extra.GetOtherStates()) || !x.version.ruleSet.ChecksState(st.t.Action) {
		return
	}
	st.editExtra().OtherStates = states
	x.in.history.set(seq, st)
}

// Since implements rules.MissingStepInfo.
func (h *missingBeforeStep) Since(seq uint64) int64 { return h.excuser.since(seq) }

// Earlier implements rules.MissingStepInfo. A step from before a migration counts as unplaced, since its version may not have heard of all actions.
func (h *missingBeforeStep) Earlier(limit int) iter.Seq[*rules.Step] {
	return func(yield func(*rules.Step) bool) {
		in := h.excuser.in
		seq := in.latest()
		if in.history.has(h.seq) {
			seq = in.history.before(h.seq)
		}
		for n := 0; n < limit && in.history.has(seq); seq, n = in.history.before(seq), n+1 {
			kept := in.history.at(seq)
			st := h.excuser.judge.seenStep(h.excuser.version, in, seq, &stepRequest{stepInput: kept.stepInput, arrived: kept.arrived()})
			st.Unranked = st.Unranked || seq <= in.migrated
			if !yield(&st) {
				return
			}
		}
	}
}

// describeMissingSteps gives a step what its rules need to know about the steps that they have not seen.
func (x faultExcuser) describeMissingSteps(st *rules.Step) {
	in := x.in
	if x.judge.entry.level < feature.Bounds {
		if len(in.missing) > 0 && in.history.has(st.Seq) {
			st.LegacyMissing = x.legacyMissingBefore(st.Seq)
		}
		return
	}
	st.Bounds, st.UnseenReason = true, in.whyUnseen()
	if in.mayLackSteps() {
		st.MissingBefore = x.missingBefore(st.Seq)
	}
}

func (in *instance) mayLackSteps() bool { return len(in.missing) > 0 || rules.HasUnseen(in.rules) }

// whyUnseen returns rules.Step.UnseenReason.
func (in *instance) whyUnseen() string {
	switch {
	case in.adopted:
		return missingstep.Adoption
	case in.migrated > 0:
		return missingstep.Migration
	}
	return ""
}

// explains reports whether the missing steps could explain the finding of a rule of a version, at a step of the history. Unless by is
// nil, that mark must have a part in it.
func (x faultExcuser) explains(version *specVersionState, f *typesv1.Finding, seq uint64, by *statev1.MissingStep) bool {
	if x.judge.entry.level < feature.Bounds {
		return version.ruleSet.ExplainedLegacy(f, x.legacyMissingBefore(seq))
	}
	h, state := x.missingBefore(seq), x.in.rules
	if version != x.version && rules.HasUnseen(state) { // its rules have other positions
		state = version.ruleSet.Unknown()
	}
	return version.ruleSet.Explained(f, state, h, h.missing.Where(func(m *statev1.MissingStep) bool { return by == nil || m == by }))
}
