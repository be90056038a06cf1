package cluster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CountInstances adds up how many instances the shards have in each state. It lists a shard that does not answer among
// the failures.
func (n *Node) CountInstances(ctx context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	if n.catalog.machine.Cluster().Shards == 0 {
		return nil, unavailable("this node does not have the catalog yet: try again, or ask another node")
	}
	ctx, cancel := answerContext(ctx)
	defer cancel()
	ask := func() *peerv1.ForwardRequest {
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Count{Count: req}}
	}
	var counts []*spexv1.CountInstancesResponse
	var failures []*spexv1.ShardFailure
	for _, a := range n.router.OnAll(ctx, stale(req.GetConsistency()), ask) {
		switch reason := refusal.ReasonOf(a.Err); {
		case a.Err == nil:
			counts = append(counts, a.Resp.GetCount())
		case reason == typesv1.Reason_REASON_LIMIT_EXCEEDED:
			return nil, a.Err
		default:
			failures = append(failures, shardFailure(a.Shard, a.Err))
		}
	}
	resp := api.MergeCounts(counts, int(req.GetLimit()))
	resp.Failures = failures
	return resp, nil
}

// serveCount returns all counts of this shard. It does not apply the limit of the request: a state with few instances
// here may have many on other shards.
func (r *replica) serveCount(ctx context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	info, err := r.prepareRead(ctx, req.GetConsistency(), 0)
	if err != nil {
		return nil, err
	}
	resp, err := r.reader(ctx, req.GetNamespace()).Count(req, info)
	if proto.Size(resp) > maxAnswerBytes {
		return nil, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the instances of shard %d are in more states than one response has room for: ask for one specification", r.id)
	}
	return resp, err
}
