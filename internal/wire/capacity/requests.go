package capacity

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// This file bounds the bytes of the requests that a node works on at the same time. All entrances for clients share one
// Budget, and ask it before they read a request.

const (
	// SmallRequest is the size in bytes up to which a request does not count.
	SmallRequest = 4 << 10
	// MediumRequest is the size up to which a request does not compete with larger ones, so that a flood of them leaves usual batches alone.
	MediumRequest = 256 << 10
	// Share is the part of the memory that medium requests may have on the wire, and large ones too. Decoded, they take several times as much.
	Share = 32
	// Patience is how long a request waits for room.
	Patience = 2 * time.Second
	// memoryPerWaiter bounds the requests that wait: gRPC buffers up to 1 MiB for each.
	memoryPerWaiter, minWaiters = 16 << 20, 4
)

// ErrFull refuses a request for which there is no room. The caller may send it again.
var ErrFull = errors.New("this node has no memory for more large requests: try again after a pause, send fewer or smaller requests at a time, or use another node")

// Budget is safe for concurrent use. A nil Budget has room for everything.
type Budget struct {
	medium, large pool
	// poolBytes and maxWaiting are the limits of each pool.
	poolBytes, maxWaiting int64
}

type pool struct {
	bytes   *semaphore.Weighted
	waiting atomic.Int64
}

// NewBudget returns the budget of a node with so many bytes of memory, or nil for 0.
func NewBudget(memory uint64) *Budget {
	if memory == 0 {
		return nil
	}
	b := &Budget{poolBytes: int64(memory / Share), maxWaiting: max(int64(memory/memoryPerWaiter), minWaiters)}
	b.medium.bytes = semaphore.NewWeighted(b.poolBytes)
	b.large.bytes = semaphore.NewWeighted(b.poolBytes)
	return b
}

// Take holds room for a request until ctx ends. A request that is larger than the budget takes all of it. The error is ErrFull, or
// that of ctx.
func (b *Budget) Take(ctx context.Context, bytes int64) error {
	if b == nil || bytes <= SmallRequest {
		return nil
	}
	p := &b.large
	if bytes <= MediumRequest {
		p = &b.medium
	}
	bytes = min(bytes, b.poolBytes)
	if !p.bytes.TryAcquire(bytes) {
		if err := p.await(ctx, bytes, b.maxWaiting); err != nil {
			return err
		}
	}
	context.AfterFunc(ctx, func() { p.bytes.Release(bytes) })
	return nil
}

// Grow is Take for a request of unknown size, up to most, of which more has arrived. Call it with the bytes before and after each piece.
func (b *Budget) Grow(ctx context.Context, before, after, most int64) error {
	switch {
	case before <= MediumRequest && after > MediumRequest:
		return b.Take(ctx, most)
	case before <= SmallRequest && after > SmallRequest:
		return b.Take(ctx, MediumRequest)
	}
	return nil
}

func (p *pool) await(ctx context.Context, bytes, maxWaiting int64) error {
	waiting := p.waiting.Add(1)
	defer p.waiting.Add(-1)
	if waiting > maxWaiting {
		return ErrFull
	}
	ctx, cancel := context.WithTimeoutCause(ctx, Patience, ErrFull)
	defer cancel()
	if err := p.bytes.Acquire(ctx, bytes); err != nil {
		return context.Cause(ctx)
	}
	return nil
}
