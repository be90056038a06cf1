package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ListModels lists the models of the specifications of a namespace.
func (n *Service) ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error) {
	_, failures, err := n.Gather(ctx, machine.SpecKey{}, false)
	if err != nil {
		return nil, err
	}
	resp := &spexv1.ListModelsResponse{Failures: failures}
	versions := n.recount(ctx, n.Catalog.Specs(req.GetNamespace()))
	ctx, cancel := n.CheckContext(ctx)
	defer cancel()
	for _, v := range versions {
		resp.Models = append(resp.Models, n.modelInfo(ctx, v, api.CheckedInList(v)))
	}
	return resp, nil
}

// ReadModel returns a model with its transitions in order, and how often they happened.
func (n *Service) ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	counts, failures, err := n.Gather(ctx, machine.SpecKey{Namespace: req.GetNamespace(), Name: req.GetSpec(), Version: req.GetSpecVersion()}, req.GetSeries())
	if err != nil {
		return nil, err
	}
	v, err := n.Spec(ctx, req.GetNamespace(), req.GetSpec(), req.GetSpecVersion())
	if err != nil {
		return nil, err
	}
	resp := api.Model(n.Catalog, &v, counts)
	resp.Info, resp.Failures = n.checkedInfo(ctx, v), failures
	return resp, nil
}

// modelInfo returns the description of a model for an answer. If check is set, the
// description also states whether the model is equivalent to its specification, provided
// that this is known before ctx ends.
func (n *Service) modelInfo(ctx context.Context, v catalog.SpecView, check bool) *spexv1.ModelInfo {
	info := api.ModelInfo(v.Model, n.Catalog.Cluster().Shards)
	if !check {
		return info
	}
	info.Equivalent = n.Equivalent(ctx, v)
	return info
}

// checkedInfo calls modelInfo with check set, for an answer about one model. It waits no
// longer than CheckContext allows.
func (n *Service) checkedInfo(ctx context.Context, v catalog.SpecView) *spexv1.ModelInfo {
	v = n.recount(ctx, []catalog.SpecView{v})[0]
	ctx, cancel := n.CheckContext(ctx)
	defer cancel()
	return n.modelInfo(ctx, v, true)
}
