package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Once a missing step has excused a step, the instance goes on from a state that is only assumed. If a later step is forbidden there, the
// instance has certainly deviated, but perhaps at an earlier step.
//
// Take a closed shop whose reopen is missing. That excuses a sale, and so the shop is taken to be open. A second sale follows, and then a
// reopen, which an open shop forbids. But if the shop was closed, then the reopen is right, and the second sale is the fault.

// suspectEarlierSteps records as possible deviations the steps that are at fault if the forbidden step seq is right: those that only the
// assumed states have allowed. It does nothing if that step is also forbidden without the assumption.
func (x FaultExcuser) suspectEarlierSteps(seq uint64) {
	h, replay := &x.In.History, x.Judge.replaying
	isInDoubt := h.At(seq).Verdict != typesv1.Verdict_VERDICT_OK && x.In.Possible.GetExcused()
	seeksOnlyFaults := replay != nil && replay.faultsOnly
	if !isInDoubt || seeksOnlyFaults {
		return
	}
	if x.Judge.Entry.Level < feature.EarlierSuspects || !x.Judge.LooksUp(x.Version) {
		return
	}
	var suspects []*possible.Deviation
	// state is where the instance is without its missing steps. It is empty while the history has the same state.
	state := ""
	for _, earlier := range h.UpTo(seq, h.Len()) {
		st := h.At(earlier)
		if earlier <= x.In.Migrated || state == "" && !slices.ContainsFunc(st.Findings.List(), excusesTransition) {
			continue
		}
		t, allowed := x.transitionFrom(cmp.Or(state, st.T.From), st)
		switch {
		case earlier == seq && allowed:
			for _, d := range suspects {
				x.addPossibleDeviation(d, x.In.Missing.Reason(), false)
			}
		case !allowed && state != "" && st.Verdict == typesv1.Verdict_VERDICT_OK:
			suspects = append(suspects, possible.FoundBy(possible.OfStep(t, earlier), x.Version.Key.Version))
		}
		state = t.To
		if state == st.T.To {
			state, suspects = "", nil
		}
	}
}

// excusesTransition reports whether a finding says that only a missing step has allowed the transition of its step.
func excusesTransition(f *typesv1.Finding) bool {
	return f.Kind == rules.Unchecked && f.Reason == rules.MissingStep && f.Rule == "" && len(f.Key) == 0
}

// transitionFrom returns the transition that the step st would have taken from a state, and whether that state allows it.
func (x FaultExcuser) transitionFrom(state string, st *Step) (t model.Transition, allowed bool) {
	x.Version = x.Version.versionForStep(x.In, st)
	t = model.Transition{From: state, Action: st.T.Action, To: st.T.To}
	if derived, err := x.Judge.TargetFrom(x.Version, x.Key, state, t.Action); err == nil && !x.namesTarget(st) {
		t.To = derived
	}
	return t, len(x.targetsOfStep(st)(state)) > 0
}
