package local

import (
	"context"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (e *engine) review() *api.Review {
	find := func(_ context.Context, namespace, name string, version uint64) (fsm.SpecView, error) {
		return e.spec(&namespace, "spec", name, version)
	}
	return &api.Review{Catalog: e.catalog, Spec: find, Seen: e.seenToDeviate, Compare: e.compareAccepted, Change: e.changeCatalog}
}

// AcceptDeviations adds deviating transitions to a model. Unless the request has Force
// set, steps must have taken these transitions, and api.Acceptable must return no error for
// the new model.
func (e *engine) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	if err := api.CheckAccept(req); err != nil {
		return nil, clientError(err)
	}
	v, resp, err := e.review().Accept(ctx, req)
	if err != nil {
		return nil, clientError(err)
	}
	v.Model, _ = e.catalog.Model(v.Key)
	resp.Model = e.modelInfo(ctx, v, true)
	return resp, nil
}

// changeCatalog applies a command to the catalog, and passes the change on to the shard.
func (e *engine) changeCatalog(ctx context.Context, cmd *statev1.Command) (*fsm.CatalogResult, error) {
	var res *fsm.CatalogResult
	err := e.alone(ctx, func() error {
		value, err := e.applyOne(toCatalog, cmd)
		if err != nil {
			return err
		}
		res = value.(*fsm.CatalogResult)
		return e.sync()
	})
	if err != nil {
		return nil, err // the loop may still be running the function, which sets res
	}
	return res, nil
}

// compareAccepted compares the model with its specification twice: without the transitions
// of list, and with them.
func (e *engine) compareAccepted(ctx context.Context, v fsm.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error) {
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

// seenToDeviate returns an error if list has a transition that no deviating step has
// taken. It also asks the shard, which may have deviations that the catalog does not have
// yet.
func (e *engine) seenToDeviate(_ context.Context, key fsm.SpecKey, list []*typesv1.Transition) error {
	open := api.Unseen(e.catalog, key, list)
	if len(open) == 0 {
		return nil
	}
	var known []*spexv1.DeviationInfo
	for _, d := range e.shard.Deviations(key.Namespace, key.Name) {
		known = append(known, api.Deviation(d))
	}
	return api.NotSeen(key, open, known)
}

// RejectDeviations notes that the reviewer found deviations to be wrong.
func (e *engine) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	if err := api.CheckReject(req); err != nil {
		return nil, clientError(err)
	}
	v, resp, err := e.review().Reject(ctx, req)
	if err != nil {
		return nil, clientError(err)
	}
	v.Model, _ = e.catalog.Model(v.Key)
	resp.Model = e.modelInfo(ctx, v, true)
	return resp, nil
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
		_, err := e.changeCatalog(ctx, cmd)
		cancel()
		switch {
		case err == nil:
			e.opts.Logger.Info("the manager removed transitions from a model because their acceptance has expired", "namespace", m.Key.Namespace, "spec", m.Key.Name, "version", m.Key.Version)
		case api.ErrorOf(err) != errClosed:
			e.opts.Logger.Error("could not remove transitions whose acceptance has expired; the manager will try again", "spec", m.Key.Name, "error", err)
		}
	}
}
