package client

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// olderServerFor is how long a client leaves out senders and traces after a server has refused them.
const olderServerFor = time.Minute

// olderServer lets a client work with servers of earlier releases, which refuse a step with a sender or a trace. A cluster with such a
// server would keep neither, so the step is sent again without them. It is safe for concurrent use.
type olderServer struct{ metAt atomic.Pointer[time.Time] }

// adapt leaves sender and trace out of a new request if a server has refused them of late.
func (o *olderServer) adapt(req any) {
	if at := o.metAt.Load(); at != nil && time.Since(*at) < olderServerFor {
		protocol.DropProvenance(req)
	}
}

// excuse looks at the outcome of an attempt. If a sender or a trace may have caused a refusal, it removes them from the request, and
// makes the refusal temporary. It returns the error of the attempt.
func (o *olderServer) excuse(req, resp any, err error) error {
	const tooNew, temporary = typesv1.Reason_REASON_FEATURE_LEVEL, typesv1.Reason_REASON_UNAVAILABLE
	batch, _ := resp.(*spexv1.TransitionBatchResponse)
	isTooNew := func(r *spexv1.TransitionResult) bool { return r.GetError().GetReason() == tooNew }
	refused := slices.ContainsFunc(batch.GetResults(), isTooNew)
	if err != nil {
		refused = fromRPC(err).Reason == tooNew
	}
	if !refused {
		return err
	}
	if dropped := protocol.DropProvenance(req); !dropped {
		return err
	}
	o.metAt.Store(new(time.Now()))
	if err != nil {
		detail := fromRPC(err).toDetail()
		detail.Reason = temporary
		return fromDetail(detail)
	}
	for _, r := range batch.Results {
		if isTooNew(r) {
			r.GetError().Reason = temporary
		}
	}
	return nil
}
