package client

import (
	"context"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MarkMissing names up to MaxBatch steps that have happened, and that the program cannot send. Spex then leaves unchecked what these steps
// could explain. It is for a program that sends batches: the asynchronous calls do this by themselves. It returns when the marks are stored.
// It is idempotent.
func (c *Client) MarkMissing(ctx context.Context, steps []*spexv1.MissingStep) error {
	return c.sendDropped(ctx, &spexv1.DroppedSteps{Namespace: c.opts.Namespace, Steps: steps})
}

func (c *Client) sendDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error {
	req := &spexv1.TransitionBatchRequest{Dropped: []*spexv1.DroppedSteps{dropped}}
	_, err := unary(ctx, c, call{name: "TransitionBatch"}, req, func(ep *endpoint) rpc[spexv1.TransitionBatchRequest, spexv1.TransitionBatchResponse] {
		return spexv1.NewInstanceServiceClient(ep.conn).TransitionBatch
	})
	return err
}
