package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// notePatience is how long a list of deviations waits for the newest notes of the
// reviewers. After that the list has the notes that this node knows.
const notePatience = 2 * time.Second

func (n *Node) review() *api.Review {
	return &api.Review{Catalog: n.catalog.machine, Spec: n.catalog.newestSpec, Seen: n.seenToDeviate, Compare: n.compareAccepted, Change: n.catalog.propose}
}

// AcceptDeviations adds transitions to a model; see api.Review.Accept for the conditions.
// If the model is sealed, AcceptDeviations returns after every shard works with the new
// model.
func (n *Node) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	v, resp, err := n.review().Accept(ctx, req)
	if err != nil {
		return nil, err
	}
	if v.Model, err = n.adopted(ctx, v.Key, 0); err != nil {
		return nil, err
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// compareAccepted compares a model with its specification, first without the transitions of
// list and then with them. It fails if that takes too long.
func (n *Node) compareAccepted(ctx context.Context, v fsm.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error) {
	checker, err := api.Checker(n.judge.CacheAfter(n.catalog.machine.Restored()), n.catalog.machine, v)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := n.checkContext(ctx)
	defer cancel()
	type result struct{ before, after *api.Comparison }
	found := &result{} // owned by the computation until done is closed
	done := n.judge.StartComputation(found, v.Key, func() { found.before, found.after = api.Compare(checker, list) })
	select {
	case <-done:
	case <-ctx.Done():
		return nil, nil, api.NotCompared(v.Key.Name)
	}
	if found.after == nil {
		return nil, nil, fsm.Errorf(typesv1.Reason_REASON_INTERNAL, "the comparison of the model of %q with its specification failed: see the log of this node", v.Key.Name)
	}
	return found.before, found.after, nil
}

// seenToDeviate returns an error if no step has ever deviated by one of the transitions: such
// a transition is probably a typing error. If the catalog does not know a transition,
// seenToDeviate asks the shards. The catalog may lack a deviation because a shard has not
// handed it over yet, or because the catalog is full.
func (n *Node) seenToDeviate(ctx context.Context, key fsm.SpecKey, list []*typesv1.Transition) error {
	open := api.Unseen(n.catalog.machine, key, list)
	if len(open) == 0 {
		return nil
	}
	resp, err := n.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: key.Namespace, Spec: key.Name, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: fsm.MaxDeviations,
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
func (n *Node) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	v, resp, err := n.review().Reject(ctx, req)
	if err != nil {
		return nil, err
	}
	if m, ok := n.catalog.machine.Model(v.Key); ok {
		v.Model = m
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// ListModelHistory returns the events of a model, the newest first.
func (n *Node) ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	v, err := n.catalog.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), req.GetSpecVersion())
	if err != nil {
		return nil, err
	}
	events, m, _ := n.catalog.machine.ModelHistory(v.Key)
	v.Model = m
	return api.History(n.modelInfo(ctx, v, false), events, req.GetLimit()), nil
}

// noteRejections adds to each deviation the notes of the reviewers, and the catalog's
// judgement of the deviation together with the earlier deviations. If the catalog's leader
// does not answer, noteRejections uses the notes that this node has: a list of deviations with
// older notes is better than no list.
func (n *Node) noteRejections(ctx context.Context, req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) {
	if len(list) == 0 {
		return
	}
	if !stale(req.GetConsistency()) {
		short, cancel := context.WithTimeout(ctx, notePatience)
		defer cancel()
		if err := n.catalog.refresh(short); err != nil && !errors.Is(err, context.Canceled) {
			n.log.Info("could not read the newest notes of the reviewers: the list of deviations has the notes that this node knows", "error", err)
		}
	}
	for _, d := range list {
		api.Note(n.catalog.machine, fsm.SpecKey{Namespace: req.GetNamespace(), Name: d.GetSpec(), Version: d.GetSpecVersion()}, d)
	}
}
