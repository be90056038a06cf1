package ingest

import (
	"context"
	"maps"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/protocol"
)

const (
	// gatherTime is for how long a side lane takes steps, so that the steps of one transaction share its batch.
	gatherTime = 10 * time.Millisecond
	// sideLanes is enough for all batches between two ticks.
	sideLanes = int(protocol.DeferralTick/gatherTime) + 4
	// backlogSteps is how many waiting steps are a backlog, which is not deferred.
	backlogSteps = 512
)

// sides has the lanes whose batches Spex may defer. No step must wait behind such a batch, since the steps that services take
// afterwards would overtake it. So new steps take a free side lane, and a further step of an instance flushes the instance's batch.
// The mutex of the queue guards all fields.
type sides struct {
	// of has the side lane of each instance, until that lane is empty.
	of map[string]int
	// gathering is the lane that takes new instances, or 0. gathered ends its wait early.
	gathering int
	gathered  [lanes]signal.Wake
	permits   [lanes]protocol.DeferralPermit
	// awaited is how many steps must be done before the side lanes are used again.
	awaited int64
}

// laneForLocked returns the lane for a step of an instance. usual is the lane of its hash.
func (q *queue) laneForLocked(id string, usual int) int {
	s := &q.sides
	if lane, ok := s.of[id]; ok {
		s.permits[lane].Revoke()
		return lane
	}
	if q.done.steps < s.awaited || len(q.lanes[usual]) > 0 {
		return usual
	}
	for lane := hashedLanes; lane < lanes && s.gathering == 0; lane++ {
		if len(q.lanes[lane]) == 0 {
			s.gathering = lane
		}
	}
	if s.gathering == 0 {
		return usual
	}
	s.of[id] = s.gathering
	return s.gathering
}

// await keeps Spex from deferring the first steps.
func (s *sides) await(steps int64) {
	s.awaited = steps
	if len(s.of) == 0 {
		return
	}
	if s.gathering != 0 {
		s.gathered[s.gathering].Set()
		s.gathering = 0
	}
	for lane := hashedLanes; lane < lanes; lane++ {
		s.permits[lane].Revoke()
	}
}

// free forgets the instances of an empty side lane.
func (s *sides) free(lane int) {
	maps.DeleteFunc(s.of, func(_ string, its int) bool { return its == lane })
}

// gather waits while a lane takes new instances, and returns the context for the lane's next batch.
func (q *queue) gather(ctx context.Context, lane int) context.Context {
	s := &q.sides
	q.mu.Lock()
	gathers := lane >= hashedLanes && s.gathering == lane
	q.mu.Unlock()
	if !gathers {
		return ctx
	}
	select {
	case <-time.After(gatherTime):
	case <-s.gathered[lane]:
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.gathering != lane {
		return ctx
	}
	s.gathering = 0
	return s.permits[lane].Grant(ctx)
}
