package callctx

import (
	"context"
	"sync"
	"time"
)

// Spent is where the time of a call went, as far as a log entry of this node took it.
type Spent struct {
	// Began is when the call handed over its command.
	Began time.Time
	// Queue is the time before the command was proposed.
	Queue time.Duration
	// Disk is the time that the leader's disk took for the entry, and Quorum the rest of the time until it
	// was applied. The disks and the network of the followers work at the same time as the leader's disk.
	Disk, Quorum time.Duration
}

// Entries collects where the time of a call went. It is safe for concurrent use.
type Entries struct {
	mu   sync.Mutex
	most Spent
}

// Add records what an entry took. The call waits for its slowest entry.
func (e *Entries) Add(s Spent) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.most.Began.IsZero() || s.Queue+s.Disk+s.Quorum > e.most.Queue+e.most.Disk+e.most.Quorum {
		e.most = s
	}
}

// Most returns what the slowest entry took.
func (e *Entries) Most() Spent {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.most
}

// WithEntries returns a context whose call records its entries in e.
func WithEntries(ctx context.Context, e *Entries) context.Context {
	return context.WithValue(ctx, entriesKey, e)
}

// EntriesFrom returns where the call records its entries, nil if nowhere.
func EntriesFrom(ctx context.Context) *Entries {
	e, _ := ctx.Value(entriesKey).(*Entries)
	return e
}
