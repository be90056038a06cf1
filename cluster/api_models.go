package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// modelPatience is how long a read of models waits for the shards to hand over what they
// learned. The answer names the shards that did not do so in time.
const modelPatience = 3 * time.Second

// gatherModels has every shard hand over to the catalog what the shard learned before the
// call, and then refreshes this node's replica of the catalog. It returns how often the
// transitions of the requested specification happened on all shards, and the shards that
// failed.
func (n *Node) gatherModels(ctx context.Context, ask *peerv1.ReadModelsRequest) (api.Counts, []*spexv1.ShardFailure, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, nil, err
	}
	short, cancel := answerContext(ctx)
	defer cancel()
	short, cancel = context.WithTimeout(short, modelPatience)
	defer cancel()
	counts := api.Counts{}
	var failed []*spexv1.ShardFailure
	for _, a := range n.router.OnAll(short, false, func() *peerv1.ForwardRequest {
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Models{Models: ask}}
	}) {
		if a.Err != nil {
			failed = append(failed, &spexv1.ShardFailure{Shard: a.Shard, Error: api.ErrorDetail(a.Err)})
			continue
		}
		counts.Add(a.Resp.GetModels().GetTallies())
	}
	return counts, failed, n.catalog.refresh(ctx)
}

// serveModels hands over to the catalog what the shard learned before the request, and
// returns how often the transitions of the requested specification happened on the shard.
func (r *replica) serveModels(ctx context.Context, req *peerv1.ReadModelsRequest) (*peerv1.ReadModelsResponse, error) {
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	for last := r.machine.LastOutbox(); ; {
		if oldest, waits := r.machine.OldestOutbox(); !waits || oldest > last {
			break
		}
		if _, err := r.follower().SendOutbox(ctx); err != nil {
			return nil, err
		}
	}
	resp := &peerv1.ReadModelsResponse{}
	if req.GetSpec() == "" {
		return resp, nil
	}
	cat := r.node.catalog
	if err := cat.refresh(ctx); err != nil { // the specification may have been deleted
		return nil, err
	}
	if v, ok := cat.machine.Spec(req.GetNamespace(), req.GetSpec(), 0); ok {
		if v.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
			// No shard acknowledges the versions of such a model, so its import waits here. After a failure, syncLoop tries again.
			_ = r.follower().FollowModels(ctx, []catalog.ModelStatus{v.Model})
		}
		v.Key.Version = cat.machine.FirstVersion(v.Key)
		resp.Tallies = r.machine.Tallies(v.Key, req.GetSeries(), r.group.Now())
	}
	return resp, nil
}

// GetModel returns a model and its transitions, without how often they happened. Version 0
// means the newest version.
func (n *Node) GetModel(ctx context.Context, namespace, name string, version uint64) (*spexv1.ModelInfo, []*typesv1.Transition, error) {
	resp, err := n.ReadModel(ctx, &spexv1.GetModelRequest{Namespace: namespace, Spec: name, SpecVersion: version})
	return resp.GetInfo(), resp.GetTransitions(), err
}
