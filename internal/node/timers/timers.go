// Package timers proposes the timeouts and prunes of a shard when they are due.
package timers

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// timerBatch bounds how many timeouts and prunes are proposed together.
	timerBatch = 256
	// timerCheck is the longest time that the timers sleep: the node's clock may be set while
	// they sleep.
	timerCheck = time.Second
	// timerRest is the shortest time that the timers sleep. While the node's clock is
	// behind the time of the log, the time of the log stands still. Without timerRest, the
	// timers would check all the time if a deadline is near.
	timerRest = time.Millisecond
	// pruneEvery is how often a shard with many prunes proposes them. All shards do so at the same moment, and share a sync.
	pruneEvery = time.Second
)

// Timers proposes the timeouts and prunes that are due on a shard, while this node leads
// it. The deadlines are part of the shard's state. Apply decides about each deadline once,
// based on the time of the log entry. So a leader does no harm if it proposes late or twice, or
// if its clock differs. A deadline that passed while the shard had no leader, or while the
// whole cluster was down, is due when the next leader begins.
type Timers struct {
	Config
	wake signal.Wake
	// next is the Unix time in nanoseconds at which the timers check again. An earlier
	// deadline must wake them.
	next atomic.Int64
	// prunesFrom is when the next batch of prunes may be proposed; nil before the first one.
	prunesFrom atomic.Pointer[time.Time]
}

// Config is what the timers need of their shard.
type Config struct {
	// Due lists the deadlines that have passed, or returns the next one; see fsm.Shard.Due.
	Due func(now time.Time, limit int) ([]fsm.Due, time.Time)
	// DueWithoutPrunes, unless it is nil, takes the place of Due for up to a second after a prune, so that prunes come in batches.
	DueWithoutPrunes func(now time.Time, limit int) ([]fsm.Due, time.Time)
	// Now returns the time that an entry would have.
	Now func() time.Time
	// Propose has commands applied, and reports whether any of them had an effect. After an
	// error some of them may not have been applied.
	Propose func(ctx context.Context, cmds []*statev1.Command) (effect bool, err error)
	// Failed is called with the error of a proposal that the timers will repeat.
	Failed func(error)
	// Reliable reports whether the clock can be trusted. While it cannot, the timers propose
	// nothing.
	Reliable func() bool
	// Before is called before each proposal; test-only, may be nil.
	Before func([]fsm.Due)
	// Watermarks is the copy of the watermarks that Due reads. It is nil if Due reads the original.
	Watermarks Copy
}

// Copy is a copy of the catalog, which may be behind. A watermark that it lacks holds no deadline back.
type Copy interface {
	// Current reports whether the copy has caught up a moment ago.
	Current() bool
	// CatchUp returns once the copy has everything that was acknowledged before the call.
	CatchUp(context.Context) error
}

// New returns the timers of a shard.
func New(cfg Config) *Timers { return &Timers{Config: cfg, wake: signal.NewWake()} }

// Changed wakes the timers if a deadline is earlier than their next check. The replica calls
// it after applied entries, with the earliest deadline. It does not block.
func (t *Timers) Changed(at time.Time) {
	if at.UnixNano() < t.next.Load() {
		t.wake.Set()
	}
}

// Run proposes what is due until ctx ends.
func (t *Timers) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-t.wake:
		case <-ctx.Done():
			return
		}
		wait := t.ProposeDue(ctx)
		if wait == timerCheck {
			wait = signal.UntilNext(timerCheck)
		}
		timer.Reset(wait)
	}
}

// dueInBatches is Due, but lists no prunes before it is time for their next batch.
func (t *Timers) dueInBatches(now time.Time) (due []fsm.Due, next time.Time) {
	from := t.prunesFrom.Load()
	if t.DueWithoutPrunes == nil || from == nil || time.Until(*from) <= 0 {
		return t.Due(now, timerBatch)
	}
	prunesAt := now.Add(time.Until(*from))
	due, next = t.DueWithoutPrunes(now, timerBatch)
	if next.IsZero() || prunesAt.Before(next) {
		next = prunesAt
	}
	return due, next
}

// dueBehindWatermarks is dueInBatches, but lists nothing by watermarks that may be old. A held step, too, may wait for a source.
func (t *Timers) dueBehindWatermarks(ctx context.Context, now time.Time) (due []fsm.Due, next time.Time) {
	current := t.Watermarks == nil || t.Watermarks.Current()
	due, next = t.dueInBatches(now)
	if current || len(due) == 0 {
		return due, next
	}
	err := t.Watermarks.CatchUp(ctx)
	if err == nil {
		return t.dueInBatches(now)
	}
	if ctx.Err() == nil {
		t.Failed(fmt.Errorf("read the watermarks from the catalog: %w", err))
	}
	return nil, time.Time{}
}

// ProposeDue proposes all that is due and returns how long to sleep after it.
func (t *Timers) ProposeDue(ctx context.Context) time.Duration {
	for ctx.Err() == nil {
		if !t.Reliable() {
			return timerCheck
		}
		// Until the next deadline is known, an applied entry with any deadline wakes the timers.
		t.next.Store(math.MaxInt64)
		now := t.Now()
		due, next := t.dueBehindWatermarks(ctx, now)
		if len(due) == 0 {
			if next.IsZero() {
				return timerCheck
			}
			t.next.Store(next.UnixNano())
			// A step at the deadline itself is in time, so a timeout is due only after the
			// deadline.
			return min(max(next.Sub(now)+1, timerRest), timerCheck)
		}
		if t.Before != nil {
			t.Before(due)
		}
		cmds := make([]*statev1.Command, len(due))
		for i, d := range due {
			cmds[i] = d.Command()
			cmds[i].Principal = "spex/timers"
		}
		failpoint.Hit("cluster/deadline-before-propose")
		effect, err := t.Propose(ctx, cmds)
		if err != nil && ctx.Err() == nil {
			t.Failed(err)
		}
		if err != nil || !effect {
			// If the commands had no effect, another leader was faster, or the clock was
			// set back.
			return timerCheck
		}
		// Prunes come last in the list. After a full list, more of them may be due.
		if len(due) < timerBatch && due[len(due)-1].Prune {
			t.prunesFrom.Store(new(time.Now().Add(signal.UntilNext(pruneEvery))))
		}
	}
	return timerCheck
}
