package ingest

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// deadShard is a cluster whose shard 4 has no leader.
type deadShard struct{ Cluster }

func (deadShard) TransitionBatch(context.Context, []*spexv1.TransitionRequest) ([]*spexv1.TransitionResult, error) {
	return nil, &client.Error{Reason: typesv1.Reason_REASON_NO_LEADER, Shard: 4}
}

func TestADeadShardIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.Options.Cluster = deadShard{r}
		r.start(1, true, ofTwenty)
		time.Sleep(10 * time.Second)
		if !strings.Contains(r.Ready(), "shard 4") || r.logged("shard 4") != 1 || r.Counts().WaitsForShard != 4 {
			t.Errorf("readiness %q, %d lines in the log, counts %+v", r.Ready(), r.logged("shard 4"), r.Counts())
		}
		r.stop()
		if err := <-r.ended; err == nil || !strings.Contains(err.Error(), "shard 4") {
			t.Errorf("the run ends with %v", err)
		}
	})
}
