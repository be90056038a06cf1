package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// countsPerCommand keeps a command of counts within a log entry.
const countsPerCommand = 24

// CountRefusal counts a request that the API server has refused by itself. ctx is that of the call.
func (n *Node) CountRefusal(ctx context.Context, r accounts.Refusal) { n.refusals.Add(ctx, r) }

// CountDropped stores how many steps a client has given up, and tells every shard of those that name no instance. ctx is that of the call.
// It is idempotent.
func (n *Node) CountDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error {
	if err := n.refusals.StoreDropped(ctx, dropped); err != nil {
		return err
	}
	parts := accounts.StrayLosses(ctx, n.catalog.machine, dropped, n.clock.Now())
	if len(parts) == 0 || n.catalog.writeLevel() < feature.StrayLosses {
		return nil
	}
	request := func() *peerv1.ForwardRequest {
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_StrayLosses{StrayLosses: &peerv1.StrayLossesRequest{Parts: parts}}}
	}
	for _, answer := range n.router.OnAll(ctx, false, request) {
		if answer.Err != nil {
			return answer.Err
		}
	}
	return nil
}

// serveStrayLosses has the shard keep missing steps whose instances are unknown, and excuse the faults that it has found before.
func (r *replica) serveStrayLosses(ctx context.Context, parts []*statev1.StrayLosses) error {
	var cmds []*statev1.Command
	for _, part := range parts {
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_RecordStrayLosses{RecordStrayLosses: part}})
	}
	if err := r.proposeMarks(ctx, cmds); err != nil {
		return err
	}
	for _, part := range parts {
		if err := r.proposeMarks(ctx, r.machine.ExcusesFor(part)); err != nil {
			return err
		}
	}
	return nil
}

// MarkMissing marks the instances of steps that no shard will see.
func (n *Node) MarkMissing(ctx context.Context, marks []*statev1.RefuseStep) {
	n.missingSteps.Store(ctx, marks)
}

// ConfirmMissing is MarkMissing for a caller that sends the marks again after an error.
func (n *Node) ConfirmMissing(ctx context.Context, marks []*statev1.RefuseStep) error {
	return n.missingSteps.Confirm(ctx, marks)
}

func (n *Node) storeMark(ctx context.Context, mark *statev1.RefuseStep) error {
	req := &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_MissingStep{MissingStep: mark}}
	_, err := n.router.OnInstance(ctx, machine.KeyOf(mark.GetStep().GetKey()), false, req)
	return err
}

// storeCounts adds counts to the ledger. It is idempotent.
func (n *Node) storeCounts(ctx context.Context, counts []*statev1.CountedRecords) error {
	for part := range slices.Chunk(counts, countsPerCommand) {
		req := &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_CountRecords{CountRecords: &statev1.CountRecords{Counts: part}}}
		if _, err := n.router.OnShard(ctx, accounts.Shard, req); err != nil {
			return err
		}
	}
	return nil
}

// countSkipped has the shard count the steps of a batch that it has not seen, since it refused an earlier step of their instance.
func (r *replica) countSkipped(ctx context.Context, steps []*batch.Step) {
	var cmds []*statev1.Command
	for _, s := range steps {
		if !s.Withheld || moved(s) || s.Request.GetReading() != nil {
			continue
		}
		step := new(batch.Command).Of(s.Request, callctx.LimitsFrom(ctx).In(s.Request.GetNamespace())).GetStep()
		refusal := &statev1.RefuseStep{Step: step, Reason: s.Err.GetReason()}
		cmds = append(cmds, &statev1.Command{Principal: callctx.Principal(ctx), Kind: &statev1.Command_RefuseStep{RefuseStep: refusal}})
	}
	if len(cmds) == 0 {
		return
	}
	// The batch has its results, and the first refusal is listed. So a failure only makes a count too low.
	if _, err := r.group.ProposeAll(ctx, cmds); err != nil {
		r.node.log.Info("could not count steps that followed a refused step", "steps", len(cmds), "error", err)
	}
}
