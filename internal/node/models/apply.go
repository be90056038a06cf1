package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ApplySpecification makes s the version with which new instances begin. It creates a new
// version, unless an earlier version has the same content. It waits briefly until the other nodes know.
func (n *Service) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	return alone(ctx, n, func() (*spexv1.ApplySpecificationResponse, error) { return n.apply(ctx, namespace, s) })
}

func (n *Service) apply(ctx context.Context, namespace string, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	if err := n.Refresh(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckFeatures(n.Catalog.Cluster(), s); err != nil {
		return nil, err
	}
	before, _ := n.Catalog.Spec(namespace, s.GetName(), 0)
	if before.Definition.GetRollout() != nil {
		return n.applyDuringRollout(before, s)
	}
	return n.introduce(ctx, namespace, before, s)
}

// introduce makes s the newest version in place of before, which is empty if there is none.
func (n *Service) introduce(ctx context.Context, namespace string, before catalog.SpecView, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	if _, same := n.Catalog.SameVersion(namespace, s); !same && before.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		// The new model also adopts what the shards have learned, so they first hand
		// that over to the catalog. If a shard does not answer, the new model must
		// learn again what only that shard knows.
		if _, _, err := n.Gather(ctx, machine.SpecKey{}, false); err != nil {
			return nil, err
		}
	}
	intro := api.Introduction(n.Catalog, before, namespace, s)
	res, err := n.Upload(ctx, intro, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: namespace, Name: s.GetName(), Payload: p}}}
	})
	if err != nil {
		return nil, err
	}
	resp := api.Applied(n.Catalog, before, namespace, s, intro, res)
	// A node that knows no version at all asks the catalog's leader, so the very first one need not wait. A call that changes
	// nothing waits too: it may repeat one whose answer was lost.
	if first := before.Key.Version == 0 && res.Version == 1; !first {
		n.AwaitSpread(ctx, res.Index)
	}
	return resp, nil
}

// TakeModel imports the transitions of the request into the model of the newest version of
// a specification. It adds them to the model, or replaces the model with them. If the model
// is sealed, TakeModel returns after every shard has the transitions.
func (n *Service) TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	v, err := n.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), 0)
	if err != nil {
		return nil, err
	}
	resp, err := alone(ctx, n, func() (*spexv1.ImportModelResponse, error) { return n.take(ctx, &v, req) })
	if err != nil {
		return nil, err
	}
	// A shard learns a removed transition again only once it has the new model. A shard that does not respond follows later.
	if req.GetMode() == spexv1.ImportMode_IMPORT_MODE_REPLACE && v.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		_, _, _ = n.Gather(ctx, v.Key, false) // the import is stored in any case
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// take makes the change of TakeModel, and sets v.Model to the new model.
func (n *Service) take(ctx context.Context, v *catalog.SpecView, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	if m, ok := n.Catalog.Model(v.Key); ok { // it may have changed while Alone waited
		v.Model = m
	}
	content, forbidden, err := api.Import(n.Catalog, *v, req)
	if err != nil {
		return nil, err
	}
	res, err := n.Upload(ctx, content, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ImportModel{ImportModel: &statev1.ImportModel{Namespace: req.GetNamespace(), Spec: req.GetSpec(), Payload: p}}}
	})
	if err != nil {
		return nil, err
	}
	m, err := n.adopted(ctx, v.Key, 0)
	if err != nil {
		return nil, err
	}
	v.Model = m
	return &spexv1.ImportModelResponse{Added: uint32(res.Added), Removed: uint32(res.Removed), CatalogIndex: res.Index, Forbidden: forbidden}, nil
}
