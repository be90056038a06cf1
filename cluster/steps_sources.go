package cluster

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/node/batch"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// otherSourceIsBehind reports whether a step of spex ingest may be skipped for want of its instance, while another source of its
// specification, or another stream of its own source, has not been read as far as the step. See statev1.Observation.SourceBehind.
func otherSourceIsBehind(r *spexv1.TransitionRequest, watermarks []*statev1.Watermark) bool {
	if !mayAwaitSource(r) {
		return false
	}
	own, _, _ := strings.Cut(r.GetPosition().GetSource(), "/")
	happened := cmp.Or(r.GetReading().GetCommitTime(), batch.UnixNanos(r.GetEventTime()), math.MaxInt64)
	for _, w := range watermarks {
		mayHaveMore := w.GetSource() != own || r.GetReading().GetSeveralStreams()
		if mayHaveMore && (w.GetCatchingUp() || w.GetUntil() < happened) {
			return true
		}
	}
	return false
}

// mayAwaitSource reports whether the watermarks decide about a step if its instance is unknown, or about a deletion.
func mayAwaitSource(r *spexv1.TransitionRequest) bool {
	if r.GetForget() {
		return r.GetReading().GetSeveralStreams()
	}
	maySkip := r.GetAdopt() || r.GetSkipUnknown()
	return r.GetReading() != nil && maySkip && len(r.GetAfter()) == 0
}

// renewWatermarks brings this node's watermarks up to date if steps depend on them. It reports whether they can be trusted.
func (r *replica) renewWatermarks(ctx context.Context, steps []*batch.Step) bool {
	needed := slices.ContainsFunc(steps, func(s *batch.Step) bool { return mayAwaitSource(s.Request) })
	if !needed || r.node.catalog.lease.Current() {
		return true
	}
	// Steps go on while the catalog has no leader, so the wait must leave them time.
	ctx, cancel := context.WithTimeout(ctx, spreadPatience)
	defer cancel()
	return r.node.catalog.lease.CatchUp(ctx) == nil
}
