package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CheckForbidden checks the field of a seal or an import that states what happens to the
// transitions that the specification forbids.
func CheckForbidden(f *spexv1.Forbidden) error {
	var c checks
	switch f.GetAction() {
	case spexv1.Forbidden_ACTION_UNSPECIFIED, spexv1.Forbidden_ACTION_LEAVE_OUT, spexv1.Forbidden_ACTION_REFUSE:
		if f.GetOwner() != "" || f.GetReason() != "" {
			c.add(Malformed("forbidden.owner or forbidden.reason", "is set, but the action is not ACCEPT", "set them only with the action ACCEPT"))
		}
	case spexv1.Forbidden_ACTION_ACCEPT:
		c.remark("forbidden.owner", f.GetOwner(), MaxOwnerBytes, "name a person or a team that answers for it")
		c.remark("forbidden.reason", f.GetReason(), MaxReasonBytes, "say why, for those who read the history of the model")
	default:
		c.add(Malformed("forbidden.action", fmt.Sprintf("has the unknown value %d", int32(f.GetAction())), "use LEAVE_OUT (1), REFUSE (2) or ACCEPT (3)"))
	}
	return c.err
}

// CheckSeal checks a SealModel request in the same way as CheckInit.
func CheckSeal(r *spexv1.SealModelRequest) error {
	if err := CheckNamed(&r.Namespace, "spec", r.Spec); err != nil {
		return err
	}
	return CheckForbidden(r.Forbidden)
}

// Forbidden has the transitions of a model that its specification forbids, and what the request
// wants done with them.
type Forbidden struct {
	steps []model.Transition
	ask   *spexv1.Forbidden
}

// FindForbidden finds the transitions of a model that its specification forbids, except those for
// which settled returns true. If it finds any and the action in ask is ACTION_REFUSE, it returns an
// error that lists them.
func FindForbidden(def *typesv1.Specification, content []model.Transition, settled func(model.Transition) bool, ask *spexv1.Forbidden) (*Forbidden, error) {
	s, err := spec.FromProto(def)
	if err != nil {
		return nil, err
	}
	f := &Forbidden{ask: ask, steps: slices.DeleteFunc(forbiddenIn(def, s, content), settled)}
	if len(f.steps) == 0 || ask.GetAction() != spexv1.Forbidden_ACTION_REFUSE {
		return f, nil
	}
	return nil, refusal.Errorf(typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT, "the model of %q has %s that the specification forbids:%s\nFix the program and leave these transitions out of the model, or accept them with an owner and a reason (--force)",
		def.GetName(), count(len(f.steps)), f.lines())
}

// forbiddenIn lists the transitions of a model that its specification forbids, sorted. def and s are the same
// specification. If a learned model is too large for a complete search, what the search did not find counts as allowed.
func forbiddenIn(def *typesv1.Specification, s *spec.Specification, content []model.Transition) []model.Transition {
	table := lookup.New(def)
	found := slices.DeleteFunc(slices.Clone(content), func(t model.Transition) bool {
		if !lookup.Judges(def) {
			return table.HasAction(t.Action) // the search below does not look behind a forbidden step
		}
		_, reason := table.Find(t)
		return reason == ""
	})
	if !lookup.Judges(def) {
		steps, _ := model.ForbiddenSteps(s, content, -1)
		for _, step := range steps {
			found = append(found, step.Transition)
		}
	}
	return model.Union(found)
}

// Warnings describes the transitions that a model allows although they look wrong and nobody has accepted them, at most
// MaxListedTransitions.
func Warnings(catalog *catalog.Catalog, v catalog.SpecView) (list []string) {
	content, _, _ := catalog.ModelTransitions(v.Key)
	table, settled, byName := lookup.New(v.Definition), Settled(catalog, v.Key), lookup.Judges(v.Definition)
	var match lookup.Match
	if !byName {
		match, _ = table.Match(content)
	}
	for _, t := range content {
		warning := ""
		if others := match.Misnamed[t]; others != nil {
			warning = table.Misnaming(t, others)
		} else if v.Model.Mode == typesv1.ModelMode_MODEL_MODE_SEALED && (byName || !table.HasAction(t.Action)) {
			if _, reason := table.Find(t); reason != "" {
				warning = fmt.Sprintf("The model allows %s, which the specification forbids: accept it, or remove it with `spex model import --replace`.", t)
			}
		}
		if warning != "" && len(list) < MaxListedTransitions && !settled(t) {
			list = append(list, warning)
		}
	}
	return list
}

func count(n int) string {
	if n == 1 {
		return "1 transition"
	}
	return fmt.Sprintf("%d transitions", n)
}

// lines lists the first forbidden transitions, one a line, and counts the rest.
func (f *Forbidden) lines() string {
	const show = 10
	var b strings.Builder
	for i, s := range f.steps {
		if i == show {
			fmt.Fprintf(&b, "\n  and %d more", len(f.steps)-show)
			break
		}
		fmt.Fprintf(&b, "\n  %s", s)
	}
	return b.String()
}

// Listed returns the first forbidden transitions for an answer, at most MaxListedTransitions.
func (f *Forbidden) Listed() []*typesv1.Transition {
	return transitions(f.steps[:min(len(f.steps), MaxListedTransitions)])
}

// EndSeal returns the change that the end of a seal makes to the model. It leaves out the forbidden
// transitions, unless the request accepts them.
func (f *Forbidden) EndSeal() *statev1.ModelImport {
	end := &statev1.ModelImport{}
	if f.ask.GetAction() == spexv1.Forbidden_ACTION_ACCEPT {
		f.accept(end)
	} else {
		end.LeftOut = transitions(f.steps)
	}
	return end
}

// accept records who accepts the forbidden transitions, and why.
func (f *Forbidden) accept(i *statev1.ModelImport) {
	i.Owner, i.Reason, i.Forbidden = f.ask.GetOwner(), f.ask.GetReason(), transitions(f.steps)
}

// Settled returns a function that reports whether somebody has accepted a transition of
// the model.
func Settled(catalog *catalog.Catalog, key machine.SpecKey) func(model.Transition) bool {
	return func(t model.Transition) bool {
		r, reviewed := catalog.Review(key, t)
		return reviewed && r.Accepted
	}
}
