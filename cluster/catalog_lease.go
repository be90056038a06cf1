package cluster

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// leaseTime is how long a replica of the catalog counts as current after it has caught up. It is below spreadPatience, so a
	// lease from before a source announced itself has ended when that source sends its first step.
	leaseTime = spreadPatience / 2
	// leasePatience bounds one attempt to catch up.
	leasePatience = 2 * time.Second
)

// catalogLease knows when this node's replica of the catalog has last caught up. The timers of all shards share it, so that a
// steady flow of deadlines costs few reads. It implements timers.Copy, and is safe for concurrent use.
type catalogLease struct {
	refresh func(context.Context) error
	// began is when the last refresh that succeeded began; nil before the first.
	began atomic.Pointer[time.Time]
	// firstAsked is when AwaitFirst was first called; nil before that.
	firstAsked atomic.Pointer[time.Time]
}

// AwaitFirst lets a replica catch up that has not done so since its node started. Such a replica may still be applying its log, and so take
// an old version of a specification for the newest. Steps go on while the catalog has no leader, so all calls together wait for at most
// leasePatience.
func (l *catalogLease) AwaitFirst(ctx context.Context) {
	if l.began.Load() != nil {
		return
	}
	l.firstAsked.CompareAndSwap(nil, new(time.Now()))
	end := l.firstAsked.Load().Add(leasePatience)
	if time.Now().After(end) {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	_ = l.CatchUp(ctx) // the caller goes on with what the replica has
}

// Current reports whether the replica has caught up within leaseTime.
func (l *catalogLease) Current() bool {
	began := l.began.Load()
	return began != nil && time.Since(*began) < leaseTime
}

// CatchUp returns once the replica has everything that was acknowledged before the call.
func (l *catalogLease) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leasePatience)
	defer cancel()
	began := time.Now()
	if err := l.refresh(ctx); err != nil {
		return err
	}
	l.began.Store(&began)
	return nil
}
