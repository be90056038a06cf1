package cluster

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// fakeState is a shard of 1 GiB whose purge takes a minute.
type fakeState struct {
	removed, purges atomic.Int64
	level           atomic.Int32
	fails, unswept  atomic.Bool
}

func (*fakeState) Bytes() int64     { return 1 << 30 }
func (s *fakeState) Removed() int64 { return s.removed.Load() }
func (s *fakeState) Unswept() bool  { return s.unswept.Load() }

func (s *fakeState) Purge(ctx context.Context) error {
	removed := s.Removed()
	s.purges.Add(1)
	if _ = signal.Sleep(ctx, time.Minute); s.fails.Load() {
		return syscall.ENOSPC
	}
	s.removed.Add(-removed)
	return nil
}

func withReclaimer(t *testing.T, level typesv1.SpaceLevel, test func(s *fakeState, r *reclaimer, purges func(after time.Duration) int64)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeState{}
		s.level.Store(int32(level))
		r := newReclaimer(reclaimNode{
			log:      slog.New(slog.DiscardHandler),
			level:    func() typesv1.SpaceLevel { return typesv1.SpaceLevel(s.level.Load()) },
			states:   func() map[uint32]reclaimable { return map[uint32]reclaimable{1: s} },
			cleanAll: func(ctx context.Context, _ []uint32) error { return s.Purge(ctx) },
		})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { r.run(ctx) })
		defer running.Wait()
		defer cancel()
		test(s, r, func(after time.Duration) int64 {
			time.Sleep(after)
			return s.purges.Swap(0)
		})
	})
}

func TestADiskWithRoomIsCleanedAfterMuchRemoval(t *testing.T) {
	withReclaimer(t, typesv1.SpaceLevel_SPACE_LEVEL_OK, func(s *fakeState, _ *reclaimer, purges func(time.Duration) int64) {
		s.removed.Store(200 << 20)
		if n := purges(time.Hour); n != 0 {
			t.Errorf("%d purges for a fifth", n)
		}
		s.unswept.Store(true)
		s.removed.Store(300 << 20)
		if n := purges(time.Hour); n != 0 {
			t.Errorf("%d purges during a sweep", n)
		}
		s.unswept.Store(false)
		if n := purges(time.Hour); n != 1 {
			t.Errorf("%d purges for more than a quarter", n)
		}
	})
}

func TestSteadyRemovalsTakeATenthOfTheTime(t *testing.T) {
	for level, each := range map[typesv1.SpaceLevel]int64{typesv1.SpaceLevel_SPACE_LEVEL_OK: 100 << 20, typesv1.SpaceLevel_SPACE_LEVEL_LOW: 1} {
		withReclaimer(t, level, func(s *fakeState, _ *reclaimer, purges func(time.Duration) int64) {
			var n int64
			for range 6000 {
				s.removed.Add(each)
				n += purges(time.Second)
			}
			if n < 9 || n > 10 {
				t.Errorf("%v: %d purges of a minute in 100 minutes", level, n)
			}
		})
	}
}

func TestACleaningThatDoesNotFitIsShownAndWaitsForMoreRemovals(t *testing.T) {
	withReclaimer(t, typesv1.SpaceLevel_SPACE_LEVEL_LOW, func(s *fakeState, r *reclaimer, purges func(time.Duration) int64) {
		s.fails.Store(true)
		s.removed.Store(200 << 20)
		purges(3 * time.Hour)
		if n := purges(3 * time.Hour); n < 5 || n > 6 {
			t.Errorf("%d tries in three hours", n)
		}
		if alarms := r.alarms(); len(alarms) != 1 || !strings.Contains(alarms[0], "delete more instances") {
			t.Errorf("the alarms are %q", alarms)
		}
		for purges(time.Second) == 0 {
		}
		purges(2 * time.Minute) // a long rest has begun
		s.fails.Store(false)
		s.removed.Add(100 << 20)
		if n := purges(2 * time.Minute); n != 1 || r.alarms() != nil {
			t.Errorf("%d purges after a further deletion, and the alarms %q", n, r.alarms())
		}
	})
}

func TestALogThatCouldNotBeCutIsTriedAgain(t *testing.T) {
	withReclaimer(t, typesv1.SpaceLevel_SPACE_LEVEL_LOW, func(s *fakeState, r *reclaimer, purges func(time.Duration) int64) {
		s.fails.Store(true)
		s.removed.Store(1)
		purges(30 * time.Second)
		s.removed.Store(0) // the state itself is clean
		purges(time.Minute)
		s.fails.Store(false)
		if n := purges(time.Hour); n != 1 || r.alarms() != nil {
			t.Errorf("%d further rounds, and the alarms %q", n, r.alarms())
		}
	})
}

func TestANodeThatHasStoppedItsShardsCleansItsLogsOnce(t *testing.T) {
	withReclaimer(t, typesv1.SpaceLevel_SPACE_LEVEL_STOP, func(_ *fakeState, _ *reclaimer, purges func(time.Duration) int64) {
		if n := purges(time.Hour); n != 1 {
			t.Errorf("%d purges", n)
		}
	})
}
