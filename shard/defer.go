package shard

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An entry costs as much as dozens of steps. So steps for which nobody waits are deferred: they stay in the queue until the next tick.
// All groups tick together, and their entries then share messages and syncs. Any other command takes the deferred ones along.
//
// The leader defers steps, not the client. Only here do the steps of all programs meet, so that a synchronous step finds the
// deferred ones ahead of it. That matters because no late step can pass a step without an event time. A caller must ask for
// deferral. The field brief cannot stand for that request, since clients set it in a flush too.
const (
	// worthAnEntry is the number of commands that do not wait for the tick.
	worthAnEntry = 64
	// flushLasts is for how long after a flush nothing is deferred: a flush can overtake the steps that it is meant for.
	flushLasts = 10 * time.Millisecond
)

// mayDefer reports whether the commands of a call may wait for the tick.
func mayDefer(ctx context.Context, cmds []*statev1.Command) bool {
	if !callctx.Deferrable(ctx) {
		return false
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < protocol.ShortestDeferralTimeout {
		return false
	}
	return !slices.ContainsFunc(cmds, lacksEventTime)
}

// lacksEventTime reports whether a command is dated by its entry. Such a step could miss a deadline while it is deferred.
func lacksEventTime(cmd *statev1.Command) bool {
	return cmd.GetStep().GetEventTime() == 0 && cmd.GetInitInstance().GetEventTime() == 0
}

// Flush has the commands that wait for others to share their entry proposed at once. It does not wait for them.
func (g *Group) Flush() {
	q := g.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushed = time.Now()
	q.releaseLocked()
}

// scheduleLocked decides when the queue is proposed, after it has got the commands of a call.
func (q *queue) scheduleLocked(c *call, wasEmpty bool) {
	switch {
	case !c.deferrable, q.waiting >= min(worthAnEntry, q.limit/reservedShare), time.Since(q.flushed) < flushLasts:
		q.releaseLocked()
	case wasEmpty && q.tick == nil:
		q.tick = time.AfterFunc(signal.UntilNext(protocol.DeferralTick), q.release)
	}
}

func (q *queue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.releaseLocked()
}

// releaseLocked ends the wait for the tick, and wakes the proposer.
func (q *queue) releaseLocked() {
	if q.tick != nil {
		q.tick.Stop()
		q.tick = nil
	}
	q.wake.Set()
}

// due returns the number of queued commands, or 0 while they are deferred.
func (q *queue) due() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tick != nil {
		return 0
	}
	return q.waiting
}
