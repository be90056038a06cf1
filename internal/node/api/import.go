package api

import (
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CheckImport checks an import whose transitions are all in one ImportModel request, in the same
// way as CheckInit.
func CheckImport(r *spexv1.ImportModelRequest) error {
	if err := CheckNamed(&r.Namespace, "spec", r.Spec); err != nil {
		return err
	}
	if err := CheckImportSize(len(r.Transitions)); err != nil {
		return err
	}
	for i, t := range r.Transitions {
		if err := CheckModelTransition(i, t); err != nil {
			return err
		}
	}
	return CheckForbidden(r.Forbidden)
}

// Import returns the change that an import makes to a model. forbidden lists the new transitions
// that the specification forbids. The model gets them too, unless the request refuses them or
// leaves them out: the caller is responsible for the transitions that it names. If the model
// continues to learn, the forbidden transitions count as learned, unless the request accepts them
// explicitly.
func Import(catalog *catalog.Catalog, v catalog.SpecView, req *spexv1.ImportModelRequest) (content *statev1.ModelImport, forbidden []*typesv1.Transition, err error) {
	content = &statev1.ModelImport{Transitions: req.GetTransitions(), Learning: req.GetLearning(), Replace: req.GetMode() == spexv1.ImportMode_IMPORT_MODE_REPLACE}
	known, _, _ := catalog.ModelTransitions(v.Key)
	all := model.Union(ModelTransitions(req.GetTransitions()))
	if !content.Replace {
		all = model.Union(all, known)
	}
	found, err := FindForbidden(v.Definition, all, func(t model.Transition) bool {
		_, had := slices.BinarySearchFunc(known, t, model.Compare)
		return had
	}, req.GetForbidden())
	if err != nil {
		return nil, nil, err
	}
	switch action := req.GetForbidden().GetAction(); {
	case action == spexv1.Forbidden_ACTION_LEAVE_OUT:
		out := found.steps
		content.Transitions = slices.DeleteFunc(slices.Clone(content.Transitions), func(t *typesv1.Transition) bool {
			return slices.Contains(out, ModelTransitions([]*typesv1.Transition{t})[0])
		})
	case action == spexv1.Forbidden_ACTION_ACCEPT, !req.GetLearning():
		found.accept(content)
	}
	return content, found.Listed(), nil
}

// Narrows reports whether a seal of the model reduces it to the transitions that have happened.
// This is the case if the model began with the transitions of its specification and is in the mode
// sealed. Such a model is in this mode from the beginning.
func Narrows(v catalog.SpecView) bool {
	return v.Model.Mode == typesv1.ModelMode_MODEL_MODE_SEALED && v.Definition.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
}

// Narrow returns the import that reduces a model to the transitions that have happened or
// that somebody accepted. It returns nil if nothing has happened yet.
func Narrow(catalog *catalog.Catalog, key machine.SpecKey, counts Counts) *spexv1.ImportModelRequest {
	if len(counts) == 0 {
		return nil
	}
	known, _, _ := catalog.ModelTransitions(key)
	settled := Settled(catalog, key)
	seen := slices.DeleteFunc(known, func(t model.Transition) bool { return counts[t].GetCount() == 0 && !settled(t) })
	return &spexv1.ImportModelRequest{Namespace: key.Namespace, Spec: key.Name, Mode: spexv1.ImportMode_IMPORT_MODE_REPLACE, Transitions: transitions(seen)}
}
