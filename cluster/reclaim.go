package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// A disk with room is looked at every reclaimLook, and a short one every purgeEvery.
	reclaimLook = 5 * time.Second
	// On a disk with room, a shard is rewritten once one part in muchShare of it was removed, and at least muchBytes.
	muchShare, muchBytes = 4, 1 << 20
	// On a short disk, the removal of one part in urgentShare of a shard ends a rest.
	urgentShare = 16
	// A rest is restFactor times as long as the work before it, and at least purgeDelay on a short disk, or calmRest on one with room.
	// After failures it doubles, up to longestRest.
	restFactor            = 9
	calmRest, longestRest = time.Minute, 30 * time.Minute
)

// reclaimable is the state of a shard on disk; see diskstate.Machine.
type reclaimable interface {
	Bytes() int64
	Removed() int64
	// Unswept reports whether the state is still sweeping out the other half of a split. Purge would hurry that.
	Unswept() bool
	Purge(context.Context) error
}

// reclaimNode is what a reclaimer needs of its node.
type reclaimNode struct {
	log   *slog.Logger
	level func() typesv1.SpaceLevel
	// states returns those that are open, by shard.
	states func() map[uint32]reclaimable
	// cleanAll cleans the logs and states of shards, and the store of all logs.
	cleanAll func(ctx context.Context, shards []uint32) error
}

// reclaimer gives the disk the space of removed instances back. Pebble does that only in the course of further writes, which a
// full shard refuses, and an idle one never gets.
//
// Only removals make it work, so it costs nothing on a disk that is full of live data. The logs keep their space until then:
// that is the room in which the states are rewritten.
type reclaimer struct {
	reclaimNode
	// failure is why the last round on a short disk has failed, or nil.
	failure atomic.Pointer[error]

	// The fields below belong to run.
	// rested is the end of the rest on a disk with room (false), and on a short one (true).
	rested map[bool]time.Time
	// penalty is the least rest after the last round, which has failed, or 0. wasShort is the kind of that round.
	penalty  time.Duration
	wasShort bool
	// left has the shards of the last round if that has failed, each with the removed bytes that it could not clear. On a short disk
	// they are tried again even without any: it may have been their logs that failed.
	left map[uint32]int64
	// trimmed is set once the logs were cleaned after the node has stopped its shards.
	trimmed bool
}

func newReclaimer(node reclaimNode) *reclaimer {
	return &reclaimer{reclaimNode: node, rested: map[bool]time.Time{}}
}

func (r *reclaimer) run(ctx context.Context) {
	var before int64
	for look, idle := reclaimLook, time.Now(); signal.Sleep(ctx, look) == nil; {
		level := r.level()
		short := level > typesv1.SpaceLevel_SPACE_LEVEL_OK
		if look = purgeEvery; !short {
			look = reclaimLook
			r.failure.Store(nil)
		}
		states := r.states()
		due, removed := r.due(states, short)
		settled := removed == before
		before = removed
		if level == typesv1.SpaceLevel_SPACE_LEVEL_STOP {
			// The shards are closed, but the store of their logs may have much that they have cut.
			if !r.trimmed && !time.Now().Before(r.rested[true]) {
				r.trimmed = r.round(ctx, nil, nil, true)
			}
			continue
		}
		r.trimmed = false
		if len(due) > 0 && !settled && time.Since(idle) < purgeDelay { // a series of deletions is under way
			continue
		}
		if len(due) > 0 {
			r.round(ctx, states, due, short)
		}
		idle = time.Now()
	}
}

// due returns the shards to clean now, and how much they have removed.
func (r *reclaimer) due(states map[uint32]reclaimable, short bool) (shards []uint32, removed int64) {
	now := !time.Now().Before(r.rested[short])
	for id, s := range states {
		gone, size := s.Removed(), s.Bytes()
		_, owed := r.left[id]
		if short && gone == 0 && !owed || !short && (gone < max(size/muchShare, muchBytes) || s.Unswept()) {
			continue
		}
		shards, removed = append(shards, id), removed+gone
		now = now || short && gone-r.left[id] > max(size/urgentShare, muchBytes)
	}
	if !now {
		return nil, removed
	}
	slices.Sort(shards)
	return shards, removed
}

// round cleans shards, and reports whether all went well.
func (r *reclaimer) round(ctx context.Context, states map[uint32]reclaimable, shards []uint32, short bool) bool {
	size := func() (sum uint64) {
		for _, id := range shards {
			sum += uint64(states[id].Bytes())
		}
		return sum
	}
	began, was, rest := time.Now(), size(), calmRest
	left := map[uint32]int64{}
	for _, id := range shards {
		left[id] = states[id].Removed()
	}
	if short != r.wasShort {
		r.wasShort, r.penalty = short, 0
	}
	var err error
	if short {
		err, rest = r.cleanAll(ctx, shards), purgeDelay
	} else {
		for _, id := range shards { // the logs have their usual bounds
			if failed := states[id].Purge(ctx); failed != nil {
				err = fmt.Errorf("shard %d: %w", id, failed)
			}
		}
	}
	took := time.Since(began)
	if err == nil {
		r.penalty, r.left = 0, nil
		r.failure.Store(nil)
		r.log.Info("the node has given back the space of what was removed", "shards", len(shards),
			"instances_before", wording.Bytes(was), "instances_now", wording.Bytes(size()), "took", took.Round(time.Millisecond))
	} else if ctx.Err() == nil {
		for id := range left {
			left[id] = min(left[id], states[id].Removed())
		}
		r.penalty, r.left = min(max(2*r.penalty, rest), longestRest), left
		if short {
			r.failure.Store(&err)
		}
		r.log.Warn("could not give back the space of what was removed; the node tries again", "error", err)
	}
	r.rested[short] = time.Now().Add(max(rest, restFactor*took, r.penalty))
	return err == nil
}

// alarms returns a sentence for the status while the disk is short, and space cannot be given back.
func (r *reclaimer) alarms() []string {
	err := r.failure.Load()
	if err == nil {
		return nil
	}
	return []string{fmt.Sprintf("it cannot give back the space of what was removed yet (%v): if it lacks room for that, "+
		"delete more instances, enlarge the disk, or restart it with a lower --space-stop", *err)}
}
