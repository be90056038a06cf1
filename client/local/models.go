package local

import (
	"cmp"
	"context"
	"runtime/debug"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ApplySpecification makes s the version that new instances get.
func (e *engine) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	if err := api.CheckNamespace(&namespace); err != nil {
		return nil, clientError(err)
	}
	if err := api.CheckKnown(s); err != nil {
		return nil, clientError(err)
	}
	def, err := compile.Specification(s)
	if err != nil {
		return nil, clientError(api.Refusal(err))
	}
	var resp *spexv1.ApplySpecificationResponse
	err = e.alone(ctx, func() error {
		before, _ := e.catalog.Spec(namespace, def.Name, 0)
		intro := api.Introduction(e.catalog, before, namespace, def)
		return e.payload(toCatalog, intro, func(p *statev1.Payload) *statev1.Command {
			return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: namespace, Name: def.Name, Payload: p}}}
		}, func(v any) { resp = api.Applied(e.catalog, before, namespace, def, intro, v.(*fsm.CatalogResult)) })
	})
	if err != nil {
		return nil, clientError(err)
	}
	return resp, nil
}

// spec finds a version of a specification; 0 means the newest.
func (e *engine) spec(namespace *string, field, name string, version uint64) (fsm.SpecView, error) {
	if err := api.CheckNamed(namespace, field, name); err != nil {
		return fsm.SpecView{}, err
	}
	if err := e.checkOpen(); err != nil {
		return fsm.SpecView{}, err
	}
	v, ok := e.catalog.Spec(*namespace, name, version)
	if !ok {
		return v, fsm.NoSpec(*namespace, name, version)
	}
	return v, nil
}

// GetSpecification returns a version of a specification.
func (e *engine) GetSpecification(_ context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error) {
	v, err := e.spec(&namespace, "name", name, version)
	return compile.Source(v.Definition), v.Key.Version, clientError(err)
}

// ListModels lists the models of the newest versions of the specifications.
func (e *engine) ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error) {
	if err := api.CheckNamespace(&req.Namespace); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.ListModels(ctx, req))
}

// modelInfo describes a model for an answer. With check it adds whether the model is
// equivalent to its specification, if that is known within the budget of the judge.
func (e *engine) modelInfo(ctx context.Context, v fsm.SpecView, check bool) *spexv1.ModelInfo {
	info := api.ModelInfo(v.Model, 1)
	if check {
		info.Equivalent = e.equivalent(ctx, v)
	}
	return info
}

// computeWithin runs f, which compares a model with its specification, on its own goroutine. It returns nil if f has
// ended within the budget of the judge. Only then may the caller read what f writes.
func (e *engine) computeWithin(ctx context.Context, about fsm.SpecKey, f func()) error {
	done := make(chan error, 1)
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return errClosed
	}
	e.tasks.Go(func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				e.opts.Logger.Error("comparing a model with its specification caused a panic; the comparison has no result", "spec", about.Name, "panic", p, "stack", string(debug.Stack()))
				err = fsm.Errorf(typesv1.Reason_REASON_INTERNAL, "the comparison of the model of %q with its specification failed: see the log of the manager", about.Name)
			}
			done <- err
		}()
		f()
	})
	e.mu.Unlock()
	timer := time.NewTimer(e.opts.JudgeBudget)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return client.GivenUp(ctx.Err(), true)
	case <-timer.C:
		return api.NotCompared(about.Name)
	}
}

// ReadModel returns a model with its transitions in order, and how often they happened.
func (e *engine) ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	if err := api.CheckNamed(&req.Namespace, "spec", req.Spec); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.ReadModel(ctx, req))
}

func (e *engine) counts(key fsm.SpecKey, series bool) api.Counts {
	counts := api.Counts{}
	key.Version = e.catalog.FirstVersion(key)
	counts.Add(e.shard.Tallies(key, series, e.opts.Now()))
	return counts
}

// TakeModel imports a model: it adds the transitions of the request to the model of the newest
// version of a specification, or replaces the transitions of that model.
func (e *engine) TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	if err := api.CheckImport(req); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.TakeModel(ctx, req))
}

// SealModel ends the learning of the newest version of a specification. The loop records
// no steps in the meantime, so the model has everything that was learned before.
func (e *engine) SealModel(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	if err := api.CheckSeal(req); err != nil {
		return nil, clientError(err)
	}
	v, err := e.spec(&req.Namespace, "spec", req.Spec, 0)
	if err != nil {
		return nil, clientError(err)
	}
	if api.Narrows(v) {
		return e.narrow(ctx, v)
	}
	resp := &spexv1.SealModelResponse{}
	err = e.alone(ctx, func() error {
		res, err := e.setMode(&statev1.ChangeModelMode{Spec: v.Key.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_SEALING, TimeoutNanos: int64(time.Hour), Held: true})
		if err != nil {
			return err
		}
		resp.CatalogIndex = res.Index
		if m, _ := e.catalog.Model(v.Key); m.Mode != typesv1.ModelMode_MODEL_MODE_SEALING {
			return nil // the model was sealed already
		}
		content, _, _ := e.catalog.ModelTransitions(v.Key)
		found, err := api.FindForbidden(v.Definition, content, api.Settled(e.catalog, v.Key), req.Forbidden)
		if err != nil {
			_, failed := e.setMode(&statev1.ChangeModelMode{Spec: v.Key.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_LEARNING})
			return cmp.Or(failed, err)
		}
		resp.Forbidden = found.Listed()
		err = e.payload(toCatalog, found.EndSeal(), func(p *statev1.Payload) *statev1.Command {
			return &statev1.Command{Kind: &statev1.Command_FinishSeal{FinishSeal: &statev1.FinishSeal{Spec: v.Key.Proto(), IfModeRevision: res.Version, Payload: p}}}
		}, nil)
		if err != nil {
			return err
		}
		return e.sync()
	})
	if err != nil {
		return nil, clientError(err)
	}
	v.Model, _ = e.catalog.Model(v.Key)
	resp.Model, resp.Warnings = e.modelInfo(ctx, v, true), api.Warnings(e.catalog, v)
	return resp, nil
}

// narrow seals a model that began as its specification. From then on the model has only
// the transitions that have happened, and those that a reviewer has accepted.
func (e *engine) narrow(ctx context.Context, v fsm.SpecView) (*spexv1.SealModelResponse, error) {
	narrow := api.Narrow(e.catalog, v.Key, e.counts(v.Key, false))
	if narrow == nil {
		return &spexv1.SealModelResponse{Model: e.modelInfo(ctx, v, true), CatalogIndex: e.catalog.Applied()}, nil
	}
	resp, err := e.TakeModel(ctx, narrow)
	return &spexv1.SealModelResponse{Model: resp.GetModel(), CatalogIndex: resp.GetCatalogIndex()}, err
}

// setMode changes the mode of a model in the catalog, and then in the shard. Only the loop
// calls it.
func (e *engine) setMode(change *statev1.ChangeModelMode) (*fsm.CatalogResult, error) {
	value, err := e.applyOne(toCatalog, &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: change}})
	if err != nil {
		return nil, err
	}
	return value.(*fsm.CatalogResult), e.sync()
}

// LearnModel lets the newest version of a specification learn again.
func (e *engine) LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	if err := api.CheckNamed(&req.Namespace, "spec", req.Spec); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.LearnModel(ctx, req))
}

// ListDeviations lists the distinct deviating transitions, the most frequent first.
func (e *engine) ListDeviations(_ context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	if err := api.CheckDeviations(req); err != nil {
		return nil, clientError(err)
	}
	if err := e.checkOpen(); err != nil {
		return nil, clientError(err)
	}
	found := api.Deviations(e.shard, req)
	for _, d := range found {
		api.Note(e.catalog, fsm.SpecKey{Namespace: req.Namespace, Name: d.GetSpec(), Version: d.GetSpecVersion()}, d)
	}
	list := api.SelectDeviations(found, req)
	resp := &spexv1.ListDeviationsResponse{Deviations: list, Truncated: len(list) == int(req.Limit) && len(found) > len(list)}
	resp.Rules = api.Rules(e.shard, req)
	api.SetOverflow(resp, api.Overflow(e.shard, req))
	return resp, nil
}
