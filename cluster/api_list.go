package cluster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listShare bounds how long a list waits for one shard: the remaining time divided by
// listShare. A shard that does not answer must leave time for the others.
const listShare = 3

// ListInstances goes through the shards in order until the page is full, or it has done enough for one call. It lists
// a shard that does not answer among the failures, and continues with the next one.
func (n *Node) ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	if err := n.checkWhere(req.GetWhere()); err != nil {
		return nil, err
	}
	if req.GetOrder() != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED {
		return n.listNewest(ctx, req)
	}
	w, err := n.router.BeginWalk(ctx, req.GetPageToken())
	if err != nil {
		return nil, err
	}
	resp, size := &spexv1.ListInstancesResponse{}, int(req.GetPageSize())
	paced, cancel := answerContext(ctx)
	defer cancel()
	for !w.Done() {
		id := w.Shard()
		call, cancel := callctx.WithShare(ctx, 1, listShare)
		answer, err := w.Ask(call, stale(req.GetConsistency()), listRequest(req, w.After(), size-len(resp.Instances)))
		cancel()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		list := answer.GetList()
		switch {
		case refusesFilter(err):
			return nil, err
		case err != nil:
			resp.Failures = append(resp.Failures, shardFailure(id, err))
		default:
			resp.Instances = append(resp.Instances, list.GetInstances()...)
			addExamined(resp, list)
			w.Advance(list.GetNextPageToken())
		}
		if len(resp.Instances) >= size || err == nil && (enoughForOneCall(resp) || paced.Err() != nil) {
			break
		}
	}
	resp.NextPageToken = w.Token()
	return resp, nil
}

// listRequest returns the request for a page of one shard.
func listRequest(req *spexv1.ListInstancesRequest, after string, size int) *peerv1.ForwardRequest {
	page := proto.CloneOf(req)
	page.PageToken, page.PageSize, page.Paged = after, uint32(size), true
	return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_List{List: page}}
}

// enoughForOneCall reports whether a page ends although it is not full.
func enoughForOneCall(resp *spexv1.ListInstancesResponse) bool {
	bytes := 0
	for _, in := range resp.GetInstances() {
		bytes += query.MetaBytes(in.GetMeta())
	}
	return bytes >= query.MaxPageBytes || resp.GetExamined() >= maxCallExamined
}

// addExamined adds to a page what a shard says about its work.
func addExamined(sum, page *spexv1.ListInstancesResponse) {
	sum.Reads = append(sum.Reads, page.GetReads()...)
	sum.Examined += page.GetExamined()
	if sum.Unevaluated += page.GetUnevaluated(); sum.UnevaluatedError == "" {
		sum.UnevaluatedError = page.GetUnevaluatedError()
	}
}

func shardFailure(id uint32, err error) *spexv1.ShardFailure {
	return &spexv1.ShardFailure{Shard: id, Error: api.ErrorDetail(err)}
}

// serveList returns one page of this shard. The token is that of api.Reader.List.
func (r *replica) serveList(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	info, err := r.prepareRead(ctx, req.GetConsistency(), 0)
	if err != nil {
		return nil, err
	}
	ctx, cancel := answerContext(ctx)
	defer cancel()
	reader := r.reader(ctx, req.GetNamespace())
	if req.GetOrder() != spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED {
		// All shards work on such a page at once. With equal shares they come back to about the same time.
		reader.Budget = max(int(req.GetPageSize()), maxCallExamined/max(1, int(r.node.catalog.machine.Cluster().Shards)))
	}
	return reader.List(ctx, req, req.GetPageToken(), info)
}
