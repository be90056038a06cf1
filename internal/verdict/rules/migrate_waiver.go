package rules

import (
	"slices"

	"google.golang.org/protobuf/proto"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A RolloutWaiver checks a step that happened during a rollout, for an instance that already has the version after the rollout. The step is
// held only to what both that version and the rollout version demand. For example, if the new version lowers a limit on refunds, a refund
// that the old release granted during the rollout is not held to the lower limit. A RolloutWaiver is immutable.
type RolloutWaiver struct {
	// lenient is the Set of the instance's version with the timeouts of the rollout version. Its waived rules open no deadline.
	lenient *Set
	// toRollout converts rule states from the instance's version to the rollout version.
	toRollout *Change
	// waived has the rules that the rollout version has suspended or loosened.
	waived []*rule
	// mayLackSteps is the set of the waived rules whose state depends on steps that the service's other release need not have reported.
	mayLackSteps uint64
	// metaReaders has the waived rules with require that read metadata.
	metaReaders []*rule
}

// Waive returns the RolloutWaiver for the instances of the version own. Its second argument is the rollout version that preceded own.
func Waive(own, bridge *Set) *RolloutWaiver {
	w := &RolloutWaiver{lenient: new(*own), toRollout: Compare(own, bridge)}
	fromBridge := Compare(bridge, own)
	for _, r := range own.rules {
		if slices.ContainsFunc(bridge.rules, r.isPartOf) {
			continue
		}
		w.waived = append(w.waived, r)
		if len(r.Expect) == 0 && len(NeedsOf(r.Rule).Meta) > 0 {
			w.metaReaders = append(w.metaReaders, r)
		}
		if fromBridge.rebuilds(r) {
			w.mayLackSteps |= r.bit()
		}
	}
	w.lenient.timeouts = map[string]int64{}
	for state := range own.timeouts {
		w.lenient.timeouts[state] = bridge.timeouts[state]
	}
	w.lenient.byAction = map[string][]actionRole{}
	for action, uses := range own.byAction {
		for _, u := range uses {
			if len(u.Expect) > 0 && slices.Contains(w.waived, u.rule) {
				u.triggers = false
			}
			w.lenient.byAction[action] = append(w.lenient.byAction[action], u)
		}
	}
	return w
}

// isPartOf reports whether the rule other, whatever its name, demands the same as r at each action of r.
func (r *rule) isPartOf(other *rule) bool {
	lacks := func(action string) bool { return !slices.Contains(other.Actions, action) }
	equal := func(a, b *typesv1.Instruction) bool { return proto.Equal(a, b) }
	sameKeys := slices.Equal(r.Per, other.Per) && slices.Equal(r.ForEvery, other.ForEvery)
	sameDemand := sameNames(r.Expect, other.Expect) && slices.EqualFunc(r.Program, other.Program, equal)
	return sameKeys && sameDemand && !slices.ContainsFunc(r.Actions, lacks)
}

// Check applies the rules and timeouts to a step that happened during the rollout, and changes state in place. The step breaks a waived
// rule only if it also breaks that rule's counterpart in the rollout version.
func (w *RolloutWaiver) Check(state *statev1.RuleState, st *Step) Result {
	bridge := w.toRollout.to
	byBridge := bridge.Check(w.toRollout.carry(MigrationInput{State: state, First: 2, Bounds: true}), st)
	wasBroken := state.GetBroken()
	res := w.lenient.Check(state, st)
	for _, r := range w.waived {
		switch twin := bridge.Index(r.Name); {
		case slices.ContainsFunc(byBridge.Findings, r.isBroken):
		case len(r.Expect) > 0 && twin >= 0 && slices.Contains(r.Actions, st.Action):
			res.replaceFindings(r, wasBroken, &typesv1.Finding{Kind: Unchecked, Rule: r.Name, Seq: st.Seq, Action: st.Action, Reason: unseen, Field: ofMigration})
		case res.Passed&r.bit() == 0:
			own := res.faultOf(r) // the values in the findings of the rollout version belong to another expression
			res.replaceFindings(r, wasBroken, byBridge.uncheckedOf(r.Name))
			res.Suspicions = slices.DeleteFunc(res.Suspicions, r.isSuspected)
			if i := slices.IndexFunc(byBridge.Suspicions, r.isSuspected); i >= 0 {
				res.Suspicions = append(res.Suspicions, Suspicion{Rule: r.Name, Reason: byBridge.Suspicions[i].Reason, Finding: own})
			}
		}
		if w.mayLackSteps&r.bit() != 0 {
			r.recordRolloutLoss(res.State)
		}
	}
	return res
}

// CheckAfter applies the rules and timeouts to a step after the rollout, for an instance that began during it. The service's other release
// may have set the metadata, so a waived rule that reads metadata is only possibly broken.
func (w *RolloutWaiver) CheckAfter(state *statev1.RuleState, st *Step) Result {
	wasBroken := state.GetBroken()
	res := w.toRollout.from.Check(state, st)
	for _, r := range w.metaReaders {
		if slices.ContainsFunc(res.Findings, r.isBroken) {
			res.Suspicions = append(res.Suspicions, Suspicion{Rule: r.Name, Reason: marks.Rollout, Finding: res.faultOf(r)})
			res.replaceFindings(r, wasBroken, &typesv1.Finding{Kind: Unchecked, Rule: r.Name, Seq: st.Seq, Action: st.Action, Reason: noTotals, Text: marks.Rollout})
		}
	}
	return res
}

func (r *rule) isBroken(f *typesv1.Finding) bool { return f.Kind == Broken && f.Rule == r.Name }

func (r *rule) isSuspected(s Suspicion) bool { return s.Rule == r.Name }

// faultOf returns the result's finding that the rule r is broken, or else the finding of its Suspicion, or nil.
func (res *Result) faultOf(r *rule) *typesv1.Finding {
	if i := slices.IndexFunc(res.Findings, r.isBroken); i >= 0 {
		return res.Findings[i]
	}
	if i := slices.IndexFunc(res.Suspicions, r.isSuspected); i >= 0 {
		return res.Suspicions[i].Finding
	}
	return nil
}

// uncheckedOf returns the result's finding that the named rule is unchecked, or nil.
func (res *Result) uncheckedOf(name string) *typesv1.Finding {
	for _, f := range res.Findings {
		if f.Kind == Unchecked && f.Rule == name {
			return f
		}
	}
	return nil
}

// replaceFindings removes from the result that the step has broken the rule r or left it unchecked, and adds the finding unchecked unless
// that is nil. wasBroken is the set of the rules that were broken before the step.
func (res *Result) replaceFindings(r *rule, wasBroken uint64, unchecked *typesv1.Finding) {
	res.Findings = slices.DeleteFunc(res.Findings, func(f *typesv1.Finding) bool { return f.Rule == r.Name && f.Kind != Overdue })
	res.State.Broken &^= r.bit() &^ wasBroken
	if unchecked == nil {
		res.State.Unchecked &^= r.bit() &^ res.WasUnchecked
		return
	}
	res.State.Unchecked |= r.bit()
	res.Findings = append(res.Findings, unchecked)
}

// recordRolloutLoss records in state that the rule's totals, previous values and keys may lack steps because of a rollout.
func (r *rule) recordRolloutLoss(state *statev1.RuleState) {
	if len(r.totals) > 0 {
		state.Incomplete |= r.bit()
		state.Totals = r.undate(state.Totals, anyAction)
		setUnseenReason(state, r.bit(), marks.Rollout)
	}
	if r.follows() {
		r.forgetPrevious(state, &unknownReason{reason: noTotals, text: marks.Rollout})
	}
}
