package ingest

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func secondIsBad(i int) string {
	if i == 1 {
		return `{"id":"a"}`
	}
	return `{"id":"a","s":"on"}`
}

func TestNoRecordIsConfirmedBeforeItsMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.fails = func(s *spexv1.TransitionRequest) typesv1.Reason {
			if s.Reading.GetSkipped() {
				return typesv1.Reason_REASON_UNAVAILABLE
			}
			return 0
		}
		r.start(3, false, secondIsBad)
		<-time.After(time.Minute)
		if n := r.confirmed.Load(); n > 1 {
			t.Errorf("%d records are confirmed", n)
		}
		r.failWith(0)
		if err := <-r.ended; err != nil || !slices.Equal(r.stored["a"], []uint64{0, 1, 2}) {
			t.Errorf("%v, with the records %v", err, r.stored)
		}
		if c := r.Counts(); c.Steps != 2 || c.Waiting != 0 || c.Bad != 1 {
			t.Errorf("%+v", c)
		}
	})
}
