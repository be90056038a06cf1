package transport

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxDroppedRuns bounds the counts of dropped steps in one batch.
	maxDroppedRuns = 64
	// maxDroppedSteps bounds each count, so that sums do not overflow.
	maxDroppedSteps uint64 = 1 << 40
)

// countDropped stores the counts of a batch, and marks the instances of their steps.
func (s *apiServer) countDropped(ctx context.Context, counts []*spexv1.DroppedSteps) error {
	const method = spexv1.InstanceService_TransitionBatch_FullMethodName
	if len(counts) > maxDroppedRuns {
		return api.OverLimit("dropped", fmt.Sprintf("has %d counts, the limit is %d", len(counts), maxDroppedRuns), "send several batches")
	}
	// The Go client names equal calls once, since they may be retries. It never comes through the HTTP front.
	mayBeGoClient := len(counts) > 0 && len(metadata.ValueFromIncomingContext(ctx, callctx.AddressHeader)) == 0
	var marks []*statev1.RefuseStep
	for _, dropped := range counts {
		if len(marks)+len(dropped.Steps) > spec.MaxBatch {
			return api.OverLimit("dropped.steps", fmt.Sprintf("has more than %d steps in all", spec.MaxBatch), "send several batches")
		}
		if dropped.Count > maxDroppedSteps {
			return api.OverLimit("dropped.count", fmt.Sprintf("is %d, the limit is %d", dropped.Count, maxDroppedSteps), "begin a new run")
		}
		dropped.Namespace = cmp.Or(dropped.Namespace, api.DefaultNamespace)
		caller := guard.From(ctx)
		if _, err := caller.CheckStep(method, dropped.Namespace); err != nil {
			return err
		}
		if err := s.backend.CountDropped(callctx.WithLimits(ctx, caller.Limits(method)), dropped); err != nil {
			return err
		}
		for _, step := range dropped.Steps {
			mark := accounts.MarkOfDropped(dropped.Namespace, step, caller.Limits(method).In(dropped.Namespace))
			if mark != nil && mayBeGoClient {
				mark.Several = true
			}
			marks = append(marks, mark)
		}
	}
	// Marks without a count come from a caller that forgets their steps after the response, as a relay does. With a count they come
	// beside other steps, which must not wait for the shards of the marks.
	counted := slices.ContainsFunc(counts, func(dropped *spexv1.DroppedSteps) bool { return dropped.Count > 0 })
	if !counted && len(marks) > 0 {
		return s.backend.ConfirmMissing(ctx, slices.DeleteFunc(marks, func(m *statev1.RefuseStep) bool { return m == nil }))
	}
	s.markMissing(ctx, marks)
	return nil
}
