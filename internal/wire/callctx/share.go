package callctx

import (
	"context"
	"time"
)

// Share returns a part of the time that is left until the deadline of ctx: the fraction part/of,
// for example 3/4. If ctx has no deadline, Share returns the duration that the caller passes as
// otherwise.
func Share(ctx context.Context, part, of int, otherwise time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline) / time.Duration(of) * time.Duration(part)
	}
	return otherwise
}

// WithShare returns a context that ends after the fraction part/of of the time that is left until
// the deadline of ctx. If ctx has no deadline, the new context ends with ctx.
func WithShare(ctx context.Context, part, of int) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, Share(ctx, part, of, 0))
	}
	return context.WithCancel(ctx)
}
