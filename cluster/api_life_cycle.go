package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sealTimeout is how long a seal waits for the shards to hand over what they learned. An
// earlier deadline of the caller shortens the wait.
const sealTimeout = time.Minute

// deviatingSteps has all shards count the steps of their deviating transitions. It returns false unless each has responded.
func (n *Node) deviatingSteps(ctx context.Context, namespace, spec string) (all []*peerv1.DeviatingSteps, complete bool) {
	got := probeShards(ctx, n.router.NewRounds(), &peerv1.ProbeRequest{Namespace: namespace, Spec: spec, DeviatingSteps: true})
	for _, shard := range got.Shards {
		all = append(all, shard.GetDeviatingSteps()...)
	}
	return all, len(got.Failures) == 0
}

// service describes this node to the code that answers the requests about models.
func (n *Node) service() *models.Service {
	c := n.catalog
	return &models.Service{
		Catalog: c.machine, Refresh: c.refresh, Spec: c.spec,
		// No node can keep the commands of the others out: the catalog checks each command when it applies it.
		Alone:   func(_ context.Context, f func() error) error { return f() },
		Propose: c.propose, Upload: c.proposePayload, Await: c.await, AwaitSpread: n.awaitSpread,
		SealTimeout: func(ctx context.Context) time.Duration {
			return min(sealTimeout, callctx.Share(ctx, 9, 10, sealTimeout))
		},
		StillSealing: func(key machine.SpecKey, refusal, failure error) error {
			n.log.Warn("the seal was refused, but the model could not be set back to learning: it may stay in the mode sealing until the deadline of the seal, or until `spex model learn`", "spec", key.Name, "error", failure)
			return refusal
		},
		Gather: func(ctx context.Context, key machine.SpecKey, series bool) (api.Counts, []*spexv1.ShardFailure, error) {
			return n.gatherModels(ctx, &peerv1.ReadModelsRequest{Namespace: key.Namespace, Spec: key.Name, Series: series})
		},
		Count: n.CountInstances, List: n.ListInstances, Migrate: n.MigrateInstances, Later: n.moves.add,
		Deviations: n.ListDeviations, DeviatingSteps: n.deviatingSteps, CheckContext: n.checkContext,
		Equivalent: func(ctx context.Context, v catalog.SpecView) *bool { return n.judge.Equivalent(ctx, c.machine, v) },
		Compare: func(ctx context.Context, v catalog.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error) {
			ctx, cancel := n.checkContext(ctx)
			defer cancel()
			return n.judge.CompareAccepted(ctx, c.machine, v, list)
		},
	}
}

// checkContext returns a context that bounds how long an answer waits for results that are
// still being computed.
func (n *Node) checkContext(ctx context.Context) (context.Context, context.CancelFunc) {
	budget := n.cfg.JudgeBudget
	return context.WithTimeout(ctx, min(budget, callctx.Share(ctx, 1, 2, budget)))
}

// ApplySpecification makes s the newest version, or opens a rollout towards it, and moves the running instances.
func (n *Node) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	return n.service().ApplySpecification(ctx, namespace, s, options)
}

// TakeModel imports the transitions of the request into the model of the newest version of
// a specification. It adds them to the model, or replaces the model with them. If the model
// is sealed, TakeModel returns after every shard has the transitions.
func (n *Node) TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	return n.service().TakeModel(ctx, req)
}

// ListModels lists the models of the specifications of a namespace.
func (n *Node) ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error) {
	return n.service().ListModels(ctx, req)
}

// ReadModel returns a model with its transitions in order, and how often they happened.
func (n *Node) ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	return n.service().ReadModel(ctx, req)
}

// SealModel ends the learning of the newest version of a specification. The model keeps every step that was
// acknowledged as learned. SealModel returns when all shards have logged the published model.
func (n *Node) SealModel(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	return n.service().SealModel(ctx, req)
}

// LearnModel lets the newest version of a specification learn again. It waits a short time
// for the shards to follow. It succeeds even if a shard does not follow in that time: the
// catalog has decided the mode, and a step that such a shard judges in the meantime keeps
// its verdict.
func (n *Node) LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	return n.service().LearnModel(ctx, req)
}

// AcceptDeviations adds transitions to a model; see api.Review.Accept for the conditions.
// If the model is sealed, AcceptDeviations returns after every shard works with the new
// model.
func (n *Node) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	return n.service().AcceptDeviations(ctx, req)
}

// RejectDeviations records the decision of a reviewer that deviations are wrong.
func (n *Node) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	return n.service().RejectDeviations(ctx, req)
}

// ListModelHistory returns the events of a model, the newest first.
func (n *Node) ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	return n.service().ListModelHistory(ctx, req)
}
