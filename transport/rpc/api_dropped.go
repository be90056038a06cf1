package rpc

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/auth/guard"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/wire/callctx"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxDroppedRuns bounds the counts of dropped steps in one batch.
	maxDroppedRuns = 64
	// maxDroppedSteps bounds each count, so that sums do not overflow.
	maxDroppedSteps uint64 = 1 << 40
)

// dropCounter is a Backend that lists the steps which clients have given up.
type dropCounter interface {
	CountDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error
}

// countDropped stores the counts of a batch.
func (s *apiServer) countDropped(ctx context.Context, counts []*spexv1.DroppedSteps) error {
	const method = spexv1.InstanceService_TransitionBatch_FullMethodName
	if len(counts) > maxDroppedRuns {
		return api.OverLimit("dropped", fmt.Sprintf("has %d counts, the limit is %d", len(counts), maxDroppedRuns), "send several batches")
	}
	for _, dropped := range counts {
		if dropped.Count > maxDroppedSteps {
			return api.OverLimit("dropped.count", fmt.Sprintf("is %d, the limit is %d", dropped.Count, maxDroppedSteps), "begin a new run")
		}
		dropped.Namespace = cmp.Or(dropped.Namespace, api.DefaultNamespace)
		caller := guard.From(ctx)
		if _, err := caller.CheckStep(method, dropped.Namespace); err != nil {
			return err
		}
		counter, ok := s.backend.(dropCounter)
		if !ok {
			return fsm.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL, "this server keeps no accounts: leave the field dropped out")
		}
		if err := counter.CountDropped(callctx.WithLimits(ctx, caller.Limits(method)), dropped); err != nil {
			return err
		}
	}
	return nil
}
