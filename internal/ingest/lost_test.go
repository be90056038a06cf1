package ingest

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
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
		r.level = feature.AllHoles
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

// earlierCluster has every instance, and notes how many of its steps have come before each mark.
type earlierCluster struct {
	Cluster
	Relaying
	rig   *rig
	after []int
}

func (*earlierCluster) Get(context.Context, string, ...client.ReadOption) (*spexv1.GetInstanceResponse, error) {
	return &spexv1.GetInstanceResponse{}, nil
}

func (c *earlierCluster) MarkMissing(_ context.Context, steps []*spexv1.MissingStep) error {
	for _, step := range steps {
		c.rig.with(func() { c.after = append(c.after, len(c.rig.stored[step.Id])) })
	}
	return nil
}

func TestAnEarlierClusterGetsItsMarksApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.level = feature.MissingSteps
		cluster := &earlierCluster{rig: r}
		r.Cluster, r.Relaying = cluster, cluster
		r.start(3, false, secondIsBad)
		err := <-r.ended
		if err != nil || !slices.Equal(r.stored["a"], []uint64{0, 2}) || !slices.Equal(cluster.after, []int{1}) {
			t.Errorf("%v, with the records %v and marks after %v", err, r.stored, cluster.after)
		}
	})
}
