package local

import (
	"cmp"
	"context"
	"runtime/debug"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ApplySpecification makes s the newest version, and moves the running instances. Only this process has the directory, so no old code
// runs beside it.
func (e *engine) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	if err := cmp.Or(api.CheckNamespace(&namespace), api.CheckApplyOptions(options)); err != nil {
		return nil, clientError(err)
	}
	if err := api.CheckKnown(s); err != nil {
		return nil, clientError(err)
	}
	def, err := compile.Request(s)
	if err != nil {
		return nil, clientError(api.Refusal(err))
	}
	options = proto.CloneOf(cmp.Or(options, &spexv1.ApplyOptions{}))
	options.Deliberate, options.WithoutRollout = true, true
	return clientResult(e.service.ApplySpecification(ctx, namespace, def, options))
}

// GetSpecification returns a version of a specification.
func (e *engine) GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error) {
	if err := cmp.Or(api.CheckNamed(&namespace, "name", name), e.checkOpen()); err != nil {
		return nil, 0, clientError(err)
	}
	v, err := e.findSpec(ctx, namespace, name, version)
	return compile.Source(v.Definition), v.Key.Version, clientError(err)
}

// ListModels lists the models of the newest versions of the specifications.
func (e *engine) ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error) {
	if err := api.CheckNamespace(&req.Namespace); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.ListModels(ctx, req))
}

// computeWithin runs f, which compares a model with its specification, on its own goroutine. It returns nil if f has
// ended within the budget of the judge. Only then may the caller read what f writes.
func (e *engine) computeWithin(ctx context.Context, about machine.SpecKey, f func()) error {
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
				err = refusal.Errorf(typesv1.Reason_REASON_INTERNAL, "the comparison of the model of %q with its specification failed: see the log of the manager", about.Name)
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

func (e *engine) counts(key machine.SpecKey, series bool) api.Counts {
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
	return clientResult(e.service.SealModel(ctx, req))
}

// LearnModel lets the newest version of a specification learn again.
func (e *engine) LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	if err := api.CheckNamed(&req.Namespace, "spec", req.Spec); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.LearnModel(ctx, req))
}

// ListDeviations returns what is wrong in a namespace, and what was not checked.
func (e *engine) ListDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	if err := cmp.Or(api.CheckDeviations(req), e.checkOpen()); err != nil {
		return nil, clientError(err)
	}
	return e.deviations().List(ctx, req), nil
}

// MarkDeviations sets the state of deviations.
func (e *engine) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	if err := cmp.Or(api.CheckMark(req), e.checkOpen()); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.deviations().Mark(ctx, req))
}

// Diagnose says what the instances of a deviation have in common.
func (e *engine) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	if err := cmp.Or(api.CheckDiagnose(req), e.checkOpen()); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.deviations().Diagnose(ctx, req))
}

// ListAffected returns a page of the instances of a deviation.
func (e *engine) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	if err := cmp.Or(api.CheckAffected(req), e.checkOpen()); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.deviations().ListAffected(ctx, req))
}
