package transport

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	// maxPiece and minPiece bound the pieces of snapshots that are sent at a limited rate. A piece
	// must not occupy the link for long, and must be larger than its headers.
	maxPiece = 64 << 10
	minPiece = 1 << 10
	// pieceShare is how many turns each of the snapshots under way should have within the progress
	// timeout.
	pieceShare = 8
)

// copies limits how fast a node sends snapshots, for all groups and all receivers together. It is
// safe for concurrent use.
//
// The snapshots under way take turns. A receiver cancels a snapshot when nothing of it arrives for
// too long. So the more snapshots are under way, the smaller the pieces are: every snapshot
// arrives, however low the limit is. A receiver that reads slowly does not delay the other
// snapshots.
type copies struct {
	// limiter is nil without a limit.
	limiter *rate.Limiter
	// turn is how many bytes all snapshots together may send in one round of turns.
	turn int64
	// active counts the snapshots under way.
	active atomic.Int64
}

func newCopies(perSecond int64, progress time.Duration) *copies {
	if perSecond == 0 {
		return &copies{}
	}
	return &copies{
		limiter: rate.NewLimiter(rate.Limit(perSecond), MaxSnapshotChunkBytes),
		turn:    int64(float64(perSecond) * (progress / pieceShare).Seconds()),
	}
}

// begin counts a snapshot as under way until the caller calls end.
func (c *copies) begin() (end func()) {
	c.active.Add(1)
	return func() { c.active.Add(-1) }
}

// next waits until the next piece of a snapshot may be sent, and returns its size. left is how many
// bytes the snapshot still has. next returns at the latest when ctx ends.
func (c *copies) next(ctx context.Context, left int64) (int64, error) {
	if c.limiter == nil {
		return min(left, MaxSnapshotChunkBytes), nil
	}
	size := min(left, max(min(c.turn/max(c.active.Load(), 1), maxPiece), minPiece))
	return size, c.limiter.WaitN(ctx, int(size))
}
