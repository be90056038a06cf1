package cluster

import (
	"cmp"
	"math"
	"strings"

	"github.com/spexio/spex/internal/node/batch"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// otherSourceIsBehind reports whether a step of spex ingest may be skipped for want of its instance, while another source of its
// specification has not read as far as the step. See statev1.Observation.SourceBehind.
func otherSourceIsBehind(r *spexv1.TransitionRequest, watermarks []*statev1.Watermark) bool {
	maySkip := (r.GetAdopt() || r.GetSkipUnknown()) && !r.GetForget()
	if r.GetReading() == nil || !maySkip || len(r.GetAfter()) > 0 {
		return false
	}
	own, _, _ := strings.Cut(r.GetPosition().GetSource(), "/")
	happened := cmp.Or(r.GetReading().GetCommitTime(), batch.UnixNanos(r.GetEventTime()), math.MaxInt64)
	for _, w := range watermarks {
		if w.GetSource() != own && (w.GetCatchingUp() || w.GetUntil() < happened) {
			return true
		}
	}
	return false
}
