package cluster

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// marksAtOnce bounds the commands of a loss that are proposed together, so that steps get their turns.
const marksAtOnce = 100

// addProgress tells the relay of a source how far the sources of some specifications have come.
func addProgress(resp *spexv1.SetWatermarkResponse, marks []*statev1.Watermark, source string, specs []string) {
	for _, w := range marks {
		stored := max(w.GetUntil(), w.GetProgress().GetStoredUntil())
		begun := max(stored, w.GetProgress().GetBegunUntil())
		if w.GetCatchingUp() && w.GetProgress() == nil {
			stored, begun = 0, 0
		}
		switch {
		case w.GetSource() == source: // a rival may have other specifications
			told := max(w.GetProgress().GetTime(), api.UnixNanos(resp.ProgressTime))
			resp.ProgressTime = timestamppb.New(time.Unix(0, told))
		case !slices.Contains(specs, w.GetSpec()):
		case resp.Others == nil:
			resp.Others = &typesv1.OutboxProgress{StoredUntil: stored, BegunUntil: begun}
		default:
			resp.Others.StoredUntil = min(resp.Others.StoredUntil, stored)
			resp.Others.BegunUntil = min(resp.Others.BegunUntil, begun)
		}
	}
}

// hasDelivered returns statev1.Watermark.HasDelivered for one specification of a request. marks has the present watermarks of that
// specification. What an earlier relay has not told stays unknown until this one has had any step.
func hasDelivered(req *spexv1.SetWatermarkRequest, spec string, marks []*statev1.Watermark) *bool {
	delivered := req.GetDelivered()
	isUntold := func(w *statev1.Watermark) bool { return w.GetSource() == req.GetSource() && w.HasDelivered == nil }
	if delivered == nil || len(delivered.GetSpecs()) == 0 && slices.ContainsFunc(marks, isUntold) {
		return nil
	}
	return new(slices.Contains(delivered.GetSpecs(), spec))
}

// MarkLostCommits has each shard mark a page of its instances. The next page begins where the shortest one has ended.
func (n *Node) MarkLostCommits(ctx context.Context, req *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	request := func() *peerv1.ForwardRequest {
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_LostCommits{LostCommits: req}}
	}
	resp := &spexv1.MarkLostCommitsResponse{}
	for _, a := range n.router.OnAll(ctx, false, request) {
		if a.Err != nil {
			return nil, a.Err
		}
		if next := a.Resp.GetLostCommits().GetNextPageToken(); next != "" && (resp.NextPageToken == "" || next < resp.NextPageToken) {
			resp.NextPageToken = next
		}
	}
	return resp, nil
}

func (r *replica) serveLostCommits(ctx context.Context, req *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error) {
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	search := r.machine.SearchLoss(req.GetNamespace(), callctx.LimitsFrom(ctx).In(req.GetNamespace()), req.GetLoss())
	resp := &spexv1.MarkLostCommitsResponse{}
	var cmds []*statev1.Command
	for _, row := range req.GetKept() {
		if cmd := search.Keep(row.GetId(), row.GetRequestId()); cmd != nil {
			cmds = append(cmds, cmd)
		}
	}
	if len(req.GetKept()) == 0 {
		if req.GetPageToken() == "" {
			cmds = search.Held()
		}
		page, last := search.Page(req.GetPageToken())
		cmds, resp.NextPageToken = append(cmds, page...), last
	}
	if err := r.proposeMarks(ctx, cmds); err != nil {
		return nil, err
	}
	return resp, nil
}

// proposeMarks has the shard apply commands that tell of missing steps. After an error, the caller's request must be sent again.
func (r *replica) proposeMarks(ctx context.Context, cmds []*statev1.Command) error {
	for part := range slices.Chunk(cmds, marksAtOnce) {
		applied, err := r.group.ProposeAll(ctx, part)
		if err != nil {
			return inDoubt(err)
		}
		for _, one := range applied {
			if one.Result.Err != nil { // as after a split
				return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "shard %d has not marked all instances (%v): try again", r.id, one.Result.Err)
			}
		}
	}
	return nil
}
