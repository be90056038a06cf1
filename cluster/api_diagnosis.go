package cluster

import (
	"context"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/node/models"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Diagnose counts the instances of a deviation, and says what they have in common.
func (n *Node) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	return n.deviationService().Diagnose(ctx, req)
}

// ListAffected returns a page of the instances of a deviation.
func (n *Node) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	return n.deviationService().ListAffected(ctx, req)
}

// probeShards implements deviations.Service.Probe.
func probeShards(ctx context.Context, rounds *route.Rounds, req *peerv1.ProbeRequest) (got deviations.Probes) {
	ctx, cancel := answerContext(ctx)
	defer cancel()
	request := func() *peerv1.ForwardRequest {
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Probe{Probe: req}}
	}
	for _, a := range rounds.OnAll(ctx, false, request) {
		if a.Err != nil {
			got.Failures = append(got.Failures, &spexv1.ShardFailure{Shard: a.Shard, Error: api.ErrorDetail(a.Err)})
		} else {
			got.Shards = append(got.Shards, a.Resp.GetProbe())
		}
	}
	return got
}

func (r *replica) serveProbe(ctx context.Context, req *peerv1.ProbeRequest) (*peerv1.ProbeResponse, error) {
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	if req.GetNamespaces() {
		names := r.machine.RefusingNamespaces(r.node.catalog.machine.Namespaces())
		return &peerv1.ProbeResponse{WithoutSpecs: names[:min(len(names), maxWithoutSpecs)]}, nil
	}
	if req.GetDeviatingSteps() {
		return &peerv1.ProbeResponse{DeviatingSteps: models.DeviatingSteps(r.machine, req.GetNamespace(), req.GetSpec())}, nil
	}
	return deviations.ProbeShard(ctx, r.machine, req, r.node.clock.Now())
}
