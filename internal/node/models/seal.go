package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SealModel ends the learning of the newest version of a specification. It works in the
// following order, so that the model keeps every step that was acknowledged as learned:
//  1. Each shard logs that it no longer learns, and hands over what it has learned.
//  2. When all shards have done so, this node looks for transitions that the
//     specification forbids, and the catalog publishes the model.
//  3. When all shards have logged the published model, SealModel returns.
func (n *Service) SealModel(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	v, err := n.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), 0)
	if err != nil {
		return nil, err
	}
	if api.Narrows(v) {
		return n.narrow(ctx, v)
	}
	resp, err := alone(ctx, n, func() (*spexv1.SealModelResponse, error) { return n.seal(ctx, &v, req) })
	if err != nil {
		return nil, err
	}
	resp.Model, resp.Warnings = n.checkedInfo(ctx, v), api.Warnings(n.Catalog, v)
	return resp, nil
}

// seal takes the three steps of SealModel, and sets v.Model to the sealed model.
func (n *Service) seal(ctx context.Context, v *catalog.SpecView, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	timeout := n.SealTimeout(ctx)
	res, err := n.setMode(ctx, &statev1.ChangeModelMode{Spec: v.Key.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_SEALING, TimeoutNanos: int64(timeout), Held: true})
	if err != nil {
		return nil, err
	}
	forbidden, err := n.finishSeal(ctx, *v, res.Version, req.GetForbidden())
	if err != nil {
		return nil, err
	}
	m, err := n.adopted(ctx, v.Key, res.Version)
	if err != nil {
		return nil, err
	}
	v.Model = m
	return &spexv1.SealModelResponse{CatalogIndex: res.Index, Forbidden: forbidden}, nil
}

// finishSeal waits until all shards have handed over what they learned, and then ends the seal
// with the given mode revision. It publishes the sealed model. If the model has a forbidden
// transition and the request has ACTION_REFUSE, finishSeal returns the model to learning
// instead.
func (n *Service) finishSeal(ctx context.Context, v catalog.SpecView, revision uint64, ask *spexv1.Forbidden) ([]*typesv1.Transition, error) {
	var m catalog.ModelStatus
	err := n.Await(ctx, func() (bool, error) {
		m, _ = n.Catalog.Model(v.Key)
		return m.ModeRevision != revision || m.Mode != typesv1.ModelMode_MODEL_MODE_SEALING || n.acknowledgedByAll(m), nil
	})
	if err != nil || m.ModeRevision != revision || m.Mode != typesv1.ModelMode_MODEL_MODE_SEALING {
		return nil, nil // SealModel gets the result from n.adopted
	}
	content, _, _ := n.Catalog.ModelTransitions(v.Key)
	found, err := api.FindForbidden(v.Definition, content, api.Settled(n.Catalog, v.Key), ask)
	if err != nil {
		if _, failed := n.setMode(ctx, &statev1.ChangeModelMode{Spec: v.Key.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, IfModeRevision: revision}); failed != nil {
			return nil, n.StillSealing(v.Key, err, failed)
		}
		return nil, err
	}
	_, err = n.Upload(ctx, found.EndSeal(), func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_FinishSeal{FinishSeal: &statev1.FinishSeal{Spec: v.Key.Proto(), IfModeRevision: revision, Payload: p}}}
	})
	return found.Listed(), err
}

// narrow seals a model that began as its specification, and is therefore sealed from the
// beginning: it reduces the model to the transitions that have happened, and those that a
// reviewer accepted.
func (n *Service) narrow(ctx context.Context, v catalog.SpecView) (*spexv1.SealModelResponse, error) {
	counts, failures, err := n.Gather(ctx, v.Key, false)
	if err != nil {
		return nil, err
	}
	if len(failures) > 0 {
		return nil, unavailable("shard %d did not report which transitions have happened, so the model of %q stays as it is: try again", failures[0].GetShard(), v.Key.Name)
	}
	narrow := api.Narrow(n.Catalog, v.Key, counts)
	if narrow == nil {
		return &spexv1.SealModelResponse{Model: n.checkedInfo(ctx, v), CatalogIndex: n.Catalog.Applied()}, nil
	}
	resp, err := n.TakeModel(ctx, narrow)
	return &spexv1.SealModelResponse{Model: resp.GetModel(), CatalogIndex: resp.GetCatalogIndex()}, err
}
