package falsealarm

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A rare transition, such as a recovery, may be why an instance breaks a rule. Rules count actions, and not transitions. So a transition
// can be a trait only if it has an action of its own.

// ofTransitions returns a trait for each transition of some steps that was forbidden, or that an earlier acceptance has named. The latest
// comes first.
func (f traitFinder) ofTransitions(steps []*spexv1.Step) (traits []trait) {
	if f.rule.Require == "" || len(f.rule.Per)+len(f.rule.ForEvery) > 0 {
		return nil
	}
	table := lookup.New(f.draft.Spec.Proto())
	for _, step := range slices.Backward(steps) {
		taken := transitionOfStep(step)
		taken.Action = actionOf(table, step)
		ownAction := taken.From + "_to_" + taken.To
		isNew := step.GetConformance() == conformance.Forbidden && slices.Contains(f.added, taken)
		isRare := isNew || step.GetAction() == spec.Unknown || taken.Action == ownAction
		if !isRare || taken.From == taken.To || !table.Moves(taken.Action) {
			continue
		}
		t := trait{says: fmt.Sprintf("it has ever changed from %s to %s", taken.From, taken.To), action: taken.Action, lasts: true, isNew: isNew}
		sharesAction := func(other spec.Transition) bool { return other.Action == taken.Action && other != taken }
		if slices.ContainsFunc(f.draft.Spec.Transitions, sharesAction) {
			t.renamed = new(*f.draft)
			t.action = ownAction
			mayRename := isNew && step.GetAction() == spec.Unknown
			if !mayRename || t.renamed.RenameAction(taken, ownAction) != nil {
				continue
			}
		}
		t.is = rules.Path("count", t.action) + " > 0"
		traits = append(traits, t)
	}
	return traits
}

// actionOf returns the action that a specification gives a step.
func actionOf(table *lookup.Table, step *spexv1.Step) string {
	if step.GetAction() != spec.Unknown {
		return step.GetAction()
	}
	if action := table.ActionBetween(step.GetFromState(), step.GetState()); action != "" {
		return action
	}
	return spec.Unknown
}

// takeRenamed goes on with the draft in which the added transition of a trait has its own action.
func (e *Editor) takeRenamed(t trait) {
	*e.Draft = *t.renamed
	for i, added := range e.Added {
		added.Action = t.action
		if slices.Contains(e.Draft.Spec.Transitions, added) {
			e.Added[i] = added
		}
	}
}
