package shard

import (
	"time"

	"github.com/spexio/spex/internal/wire/callctx"
)

// EntryTimes is where the time of a log entry went on its leader. All commands of an entry share it.
type EntryTimes struct {
	// Proposed is when the entry left the queue.
	Proposed time.Time
	// Took is the time from then until the entry was applied here.
	Took time.Duration
	// Disk is the part of it that the leader's own disk took.
	Disk time.Duration
}

// Since returns where the time of a command went that began to wait at the given time. It may be called on nil, for a
// command that was in no entry.
func (t *EntryTimes) Since(began time.Time) callctx.Spent {
	if t == nil {
		return callctx.Spent{}
	}
	return callctx.Spent{Began: began, Queue: max(t.Proposed.Sub(began), 0), Disk: t.Disk, Quorum: max(t.Took-t.Disk, 0)}
}
