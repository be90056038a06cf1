package local

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// AcceptDeviations adds deviating transitions to a model. Unless the request has Force
// set, steps must have taken these transitions, and api.Acceptable must return no error for
// the new model.
func (e *engine) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	if err := api.CheckAccept(req); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.AcceptDeviations(ctx, req))
}

// compareAccepted compares the model with its specification twice: without the transitions
// of list, and with them.
func (e *engine) compareAccepted(ctx context.Context, v catalog.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error) {
	checker, err := api.Checker(e.cache, e.catalog, v)
	if err != nil {
		return nil, nil, err
	}
	found := &struct{ before, after *api.Comparison }{}
	if err := e.computeWithin(ctx, v.Key, func() { found.before, found.after = api.Compare(checker, list) }); err != nil {
		return nil, nil, err
	}
	return found.before, found.after, nil
}

// RejectDeviations notes that the reviewer found deviations to be wrong.
func (e *engine) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	if err := api.CheckReject(req); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.RejectDeviations(ctx, req))
}

// ListModelHistory returns the events of a model, the newest first.
func (e *engine) ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	if err := api.CheckModelHistory(req); err != nil {
		return nil, clientError(err)
	}
	return clientResult(e.service.ListModelHistory(ctx, req))
}

// withdrawExpired removes from the models the transitions whose acceptance has expired.
// The catalog decides which acceptances have expired, by the time of the log. A model that
// is being sealed keeps its transitions.
func (e *engine) withdrawExpired() {
	for _, m := range e.catalog.Models() {
		cmd := api.Withdraw(m, e.opts.Now())
		if cmd == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		err := e.alone(ctx, func() error {
			_, err := e.propose(ctx, cmd)
			return err
		})
		cancel()
		switch {
		case err == nil:
			e.opts.Logger.Info("the manager removed transitions from a model because their acceptance has expired", "namespace", m.Key.Namespace, "spec", m.Key.Name, "version", m.Key.Version)
		case api.ErrorOf(err) != errClosed:
			e.opts.Logger.Error("could not remove transitions whose acceptance has expired; the manager will try again", "spec", m.Key.Name, "error", err)
		}
	}
}
