package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (n *Service) review() *api.Review {
	change := func(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error) {
		return alone(ctx, n, func() (*catalog.Result, error) { return n.Propose(ctx, cmd) })
	}
	return &api.Review{Catalog: n.Catalog, Spec: n.newestSpec, Seen: n.seenToDeviate, Compare: n.Compare, Change: change}
}

// AcceptDeviations adds transitions to a model; see api.Review.Accept for the conditions.
// If the model is sealed, AcceptDeviations returns after every shard works with the new
// model.
func (n *Service) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	v, resp, err := n.review().Accept(ctx, req)
	if err != nil {
		return nil, err
	}
	// While a shard is dead, the caller must still hear that the acceptance is stored.
	wait, cancel := callctx.WithShare(ctx, 9, 10)
	defer cancel()
	if v.Model, err = n.adopted(wait, v.Key, 0); err != nil {
		return nil, err
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// seenToDeviate returns an error if no step has ever deviated by one of the transitions: such
// a transition is probably a typing error. If the catalog does not know a transition,
// seenToDeviate asks the shards. The catalog may lack a deviation because a shard has not
// handed it over yet, or because the catalog is full.
func (n *Service) seenToDeviate(ctx context.Context, key machine.SpecKey, list []*typesv1.Transition) error {
	open := api.Unseen(n.Catalog, key, list)
	if len(open) == 0 {
		return nil
	}
	resp, err := n.Deviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: key.Namespace, Spec: key.Name, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: machine.MaxDeviations,
	})
	if err != nil {
		return err
	}
	err = api.NotSeen(key, open, resp.GetDeviations())
	if err != nil && (len(resp.GetFailures()) > 0 || resp.GetTruncated() && !resp.GetOnlyOverflow()) {
		return unavailable("not all deviations could be read from the shards: try again. Among the deviations that were read, %v", err)
	}
	return err
}

// RejectDeviations records the decision of a reviewer that deviations are wrong.
func (n *Service) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	v, resp, err := n.review().Reject(ctx, req)
	if err != nil {
		return nil, err
	}
	if m, ok := n.Catalog.Model(v.Key); ok {
		v.Model = m
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// ListModelHistory returns the events of a model, the newest first.
func (n *Service) ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	v, err := n.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), req.GetSpecVersion())
	if err != nil {
		return nil, err
	}
	events, m, _ := n.Catalog.ModelHistory(v.Key)
	v.Model = m
	v = n.recount(ctx, []catalog.SpecView{v})[0]
	resp := api.History(n.modelInfo(ctx, v, false), events, req.GetLimit())
	if req.GetAcceptances() {
		resp.Acceptances = acceptancePage(n.Catalog.Acceptances(v.Key, req.GetAcceptancesAfter(), maxAcceptances+1))
	}
	return resp, nil
}

// maxAcceptances is the size of a spexv1.AcceptancePage.
const maxAcceptances = 500

func acceptancePage(list []*statev1.ReviewRecord) *spexv1.AcceptancePage {
	page := &spexv1.AcceptancePage{More: len(list) > maxAcceptances}
	for _, r := range list[:min(len(list), maxAcceptances)] {
		page.Accepted = append(page.Accepted, &spexv1.AcceptedTransition{
			Transition: r.GetTransition(), Owner: r.GetOwner(), Reason: r.GetReason(), Time: triage.Timestamp(r.GetTime()), ExpiresAt: triage.Timestamp(r.GetExpiresAt()),
		})
	}
	return page
}
