package transport

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// batchContext returns the context of a batch, which says whether its header lets the steps be deferred.
func (s *apiServer) batchContext(ctx context.Context) context.Context {
	if s.opts.DeferSteps && firstHeader(ctx, protocol.DeferralHeader) == "1" {
		return callctx.WithDeferrable(ctx, true)
	}
	return ctx
}

// FlushSteps has deferred steps stored at once.
func (s *apiServer) FlushSteps(ctx context.Context, req *spexv1.FlushStepsRequest) (*spexv1.FlushStepsResponse, error) {
	if n := len(req.GetIds()); n > spec.MaxBatch {
		return nil, api.OverLimit("ids", fmt.Sprintf("has %d instances, the limit is %d", n, spec.MaxBatch), "send several requests")
	}
	req.Namespace = cmp.Or(req.Namespace, api.DefaultNamespace)
	return &spexv1.FlushStepsResponse{}, s.backend.FlushSteps(ctx, req)
}
