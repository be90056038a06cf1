package ingest

import (
	"context"
	"iter"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// readAt is a cluster with an instance for each source, which has read it at a second since 1970.
type readAt struct {
	Cluster
	seconds map[string]int64
}

func (c readAt) List(context.Context, client.ListFilter) iter.Seq2[*spexv1.Instance, error] {
	return func(yield func(*spexv1.Instance, error) bool) {
		for source, at := range c.seconds {
			if !yield(&spexv1.Instance{Positions: []*typesv1.Position{{Source: source}}, PositionTimes: []*timestamppb.Timestamp{{Seconds: at}}}, nil) {
				return
			}
		}
	}
}

func TestInputWithoutACursorHasAGapAfterARestore(t *testing.T) {
	for name, c := range map[string]struct {
		restoredTo time.Duration
		seconds    map[string]int64
		ranBefore  bool
		gaps       float64
	}{
		"never restored":             {0, map[string]int64{"m/a": 5}, true, 0},
		"nothing since":              {9 * time.Second, map[string]int64{"m/a": 5, "other/a": 10}, false, 1},
		"something since":            {9 * time.Second, map[string]int64{"m/a": 5, "m": 10}, true, 0},
		"a new mapping":              {9 * time.Second, map[string]int64{"other/a": 5}, false, 0},
		"first run after the backup": {9 * time.Second, nil, true, 1},
	} {
		r := newRig(t, "")
		r.Pipeline.Cluster, r.failed, r.destination.restoredTo = readAt{seconds: c.seconds}, t.Context(), int64(c.restoredTo)
		if err := (sink{r.Pipeline}).CannotGoBack(t.Context(), c.ranBefore); err != nil || r.metric("gaps_total") != c.gaps {
			t.Errorf("%s: %v, %+v", name, err, r.Counts())
		}
	}
}
