package ingest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// withoutState is a record that the mapping of newRig cannot check.
const withoutState = `{"id":1}`

// A record that is skipped while a request is on its way is not in the counts of that request.
func TestARecordIsConfirmedOnlyByTheRequestThatCountsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 50
		r := newRig(t, "")
		var counted int64
		r.SetWatermark = func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
			time.Sleep(watermarkEvery / 2)
			if confirmed := r.confirmed.Load(); confirmed > counted {
				t.Errorf("%d records are confirmed, and Spex has counted %d: a kill would lose the others", confirmed, counted)
			}
			counted = int64(req.GetSkipped())
			return &spexv1.SetWatermarkResponse{}, nil
		}
		r.start(records, false, func(int) string {
			time.Sleep(watermarkEvery / 7)
			return withoutState
		})
		if err := <-r.ended; err != nil || r.confirmed.Load() != records {
			t.Errorf("%v, %d confirmed", err, r.confirmed.Load())
		}
	})
}

func TestUncheckedRecordsWaitWhileARefusalOfTheirCountsCanBeMended(t *testing.T) {
	for reason, want := range map[typesv1.Reason]int64{
		typesv1.Reason_REASON_UNAUTHENTICATED:         0,
		typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND: 0,
		typesv1.Reason_REASON_INVALID_ARGUMENT:        3,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			var counted uint64
			mended := time.Now().Add(time.Minute)
			r.SetWatermark = func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
				if time.Now().Before(mended) {
					return nil, &client.Error{Reason: reason}
				}
				counted = req.GetSkipped()
				return &spexv1.SetWatermarkResponse{}, nil
			}
			r.start(3, true, func(int) string { return withoutState })
			time.Sleep(30 * time.Second)
			if got := r.confirmed.Load(); got != want {
				t.Errorf("during %s: %d records are confirmed, want %d", reason, got, want)
			}
			time.Sleep(time.Minute)
			r.stop()
			if err := <-r.ended; err != nil || counted != 3 || r.confirmed.Load() != 3 {
				t.Errorf("after %s: %v, %d counted, %d confirmed", reason, err, counted, r.confirmed.Load())
			}
		})
	}
}
