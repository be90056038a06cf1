package cluster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxCallExamined is how many instances one call examines, over all shards, before it
	// returns what it has found so far.
	maxCallExamined = 100_000
	// deletePage is how many instances a shard deletes at most for one request from another
	// node.
	deletePage = 500
)

// refusesFilter reports whether an error is about the filter itself, so that every shard
// would return the same error.
func refusesFilter(err error) bool {
	reason := refusal.ReasonOf(err)
	return reason == typesv1.Reason_REASON_INVALID_ARGUMENT || reason == typesv1.Reason_REASON_LIMIT_EXCEEDED
}

// checkWhere refuses an expression that has a mistake, before any shard is asked.
func (n *Node) checkWhere(where string) error {
	if where == "" {
		return nil
	}
	_, err := n.queries.Compile(where)
	return query.Refusal(err)
}

// DeleteMatching goes through the shards in order. It returns when it has finished all of
// them, or when it has done enough for one call.
func (n *Node) DeleteMatching(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	if err := n.checkWhere(req.GetWhere()); err != nil {
		return nil, err
	}
	w, err := n.router.BeginWalk(ctx, req.GetPageToken())
	if err != nil {
		return nil, err
	}
	resp := &spexv1.DeleteMatchingResponse{}
	paced, cancel := answerContext(ctx)
	defer cancel()
	for !w.Done() {
		id, page := w.Shard(), proto.CloneOf(req)
		page.PageToken = w.After()
		call, cancel := callctx.WithShare(ctx, 1, listShare)
		answer, err := w.Ask(call, false, &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_DeleteMatching{DeleteMatching: page}})
		cancel()
		switch {
		case err == nil:
			addDeletions(resp, answer.GetDeleteMatching())
			w.Advance(answer.GetDeleteMatching().GetNextPageToken())
		case refusesFilter(err) && resp.Deleted == 0:
			return nil, err
		default: // after the first deletion, the answer must report what was deleted
			resp.Failures = append(resp.Failures, shardFailure(id, err))
		}
		if resp.Examined >= maxCallExamined || paced.Err() != nil {
			break
		}
	}
	resp.NextPageToken = w.Token()
	if resp.Deleted > 0 { // the expression often has personal data, so the log does not get it
		n.audit(ctx, "a caller deleted instances by an expression", "namespace", req.GetNamespace(), "deleted", resp.Deleted)
	}
	return resp, nil
}

func addDeletions(sum, page *spexv1.DeleteMatchingResponse) {
	sum.Matched += page.GetMatched()
	sum.Deleted += page.GetDeleted()
	sum.MovedOn += page.GetMovedOn()
	sum.Examined += page.GetExamined()
	if sum.Unevaluated += page.GetUnevaluated(); sum.UnevaluatedError == "" {
		sum.UnevaluatedError = page.GetUnevaluatedError()
	}
}

// serveDeleteMatching examines a page of the instances of this shard and deletes those that
// match. Each deletion names the last step that the instance had when it was examined. If
// the instance has taken another step since, the deletion does nothing. The caller may
// repeat the request, since it no longer finds the deleted instances.
func (r *replica) serveDeleteMatching(ctx context.Context, principal string, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	if err := r.leads(); err != nil {
		return nil, err
	}
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	short, cancel := answerContext(ctx)
	defer cancel()
	resp, matched, err := r.reader(ctx, req.GetNamespace()).Matching(short, req, req.GetPageToken(), deletePage)
	if err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		return resp, nil
	}
	if hook := r.node.cfg.BeforeDelete; hook != nil {
		hook(matched)
	}
	cmds := make([]*statev1.Command, len(matched))
	for i, v := range matched {
		cmds[i] = api.DeleteUnmoved(v)
		cmds[i].Principal = principal
	}
	applied, err := r.group.ProposeAll(ctx, cmds)
	if err != nil {
		return nil, inDoubt(err)
	}
	for _, a := range applied {
		switch e := api.ErrorOf(a.Result.Err); {
		case e != nil && e.MovedTo != 0: // the shard was split meanwhile, and the walk comes to the instance again
			resp.Matched--
		case a.Result.Err != nil:
			return nil, inDoubt(a.Result.Err)
		case a.Result.Value.(*fsm.DeleteResult).Deleted:
			resp.Deleted++
		default:
			resp.MovedOn++
		}
	}
	return resp, nil
}
