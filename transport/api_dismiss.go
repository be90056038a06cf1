package transport

import (
	"context"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

type admissionKey struct{}

// withAdmission returns the context for the handler of a stream of calls. It has the values of admitted, which
// ends when the caller is no longer admitted, but it ends later: the handler has as long as a call may take
// to answer the calls that it has begun.
func (s *apiServer) withAdmission(stream, admitted context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(admitted))
	end := context.AfterFunc(stream, cancel)
	dismiss := context.AfterFunc(admitted, func() {
		late := time.NewTimer(s.opts.DefaultTimeout)
		defer late.Stop()
		select {
		case <-late.C:
			cancel()
		case <-ctx.Done():
		}
	})
	return context.WithValue(ctx, admissionKey{}, admitted), func() {
		cancel()
		end()
		dismiss()
	}
}

// admission returns the context that ends when the caller of a stream is no longer admitted.
func admission(ctx context.Context) context.Context {
	if admitted, ok := ctx.Value(admissionKey{}).(context.Context); ok {
		return admitted
	}
	return context.Background()
}

// dismissal returns why the stream of a caller ends that is no longer admitted, and the refusal of the calls
// that the stream has not begun. The refusal tells clients to try again, as they may have a newer token.
func dismissal(admitted context.Context) (end, refused error) {
	cause := context.Cause(admitted)
	refused = refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "%v: send the call again with another token, and with the same request id", cause)
	e := api.ErrorOf(cause)
	if e == nil {
		return cause, refused // the stream itself has ended
	}
	unseen := *e
	unseen.NotApplied = true
	return &unseen, refused
}
