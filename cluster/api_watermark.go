package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SetWatermark says how far a source has read. It leaves alone the specifications that the caller has no role for.
func (n *Node) SetWatermark(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	// An old catalog would say that the source has no watermark, and a release would leave it in place.
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	namespace, limits := req.GetNamespace(), callctx.LimitsFrom(ctx)
	cmd, resp := &statev1.SetWatermarks{}, &spexv1.SetWatermarkResponse{}
	skipped := req.GetSkipped()
	if req.GetRecords() != nil {
		skipped = 0
	}
	specs := req.GetSpecs()
	allSpecs := req.GetAllSpecs() && len(limits.In(namespace)) == 0
	if allSpecs {
		specs = nil
		for _, v := range n.catalog.machine.Specs(namespace) {
			specs = append(specs, v.Key.Name)
		}
	}
	var progress *typesv1.OutboxProgress
	if strings.HasPrefix(req.GetSource(), settle.OutboxPrefix) {
		progress, resp.Time = req.GetProgress(), timestamppb.New(n.clock.Now())
		addProgress(resp, n.catalog.machine.Watermarks(namespace, ""), req.GetSource(), specs)
	}
	for _, name := range specs {
		if !limits.Allow(namespace, name) {
			return nil, refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED, "a watermark for the specification %q needs the role writer for it", name)
		}
		delivered := hasDelivered(req, name, n.catalog.machine.Watermarks(namespace, name))
		cmd.Set = append(cmd.Set, &statev1.Watermark{
			Namespace: namespace, Spec: name, Source: req.GetSource(), Until: api.UnixNanos(req.GetReadUntil()), CatchingUp: req.GetReadUntil() == nil,
			Skipped: skipped, Gaps: req.GetGaps(), SkippedRun: req.GetRun(), GapRun: req.GetRun(), WaitsFor: req.GetWaitsFor(), GapReason: req.GetGapReason(),
			Unread: req.GetUnread(), AllSpecs: allSpecs, Progress: progress, HasDelivered: delivered,
		})
	}
	for _, w := range n.catalog.machine.Watermarks(namespace, "") {
		if w.GetSource() != req.GetSource() || !limits.Allow(namespace, w.GetSpec()) {
			continue
		}
		if resp.Known = true; w.GetUntil() != 0 {
			resp.EarlierUntil = timestamppb.New(time.Unix(0, w.GetUntil()))
		}
		if !slices.Contains(specs, w.GetSpec()) {
			cmd.Remove, resp.Released = append(cmd.Remove, w), append(resp.Released, w.GetSpec())
		}
	}
	if req.GetDryRun() {
		return resp, nil
	}
	if len(cmd.Set) == 0 {
		counts, err := accounts.OfEndedSource(ctx, n.catalog.machine, req)
		if err != nil {
			return nil, err
		}
		if err := n.storeCounts(ctx, counts); err != nil {
			return nil, err
		}
	}
	if len(cmd.Set)+len(cmd.Remove) == 0 {
		return resp, nil
	}
	// The counts go first, so that no list has the new watermark without what the source has lost before it.
	if err := n.storeCounts(ctx, accounts.OfSource(n.catalog.machine, req, cmd)); err != nil {
		return nil, err
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetWatermarks{SetWatermarks: cmd}})
	if err != nil {
		return nil, err
	}
	if req.GetReadUntil() == nil { // the leaders of shards must know before its first step, and before the next list of deviations
		n.awaitSpread(ctx, res.Index)
	}
	return resp, nil
}
