package kv

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file lends memory to the shards of a node for records that are too long for their share of the cache. Without a
// loan, such a record would be read, unpacked, packed and written for each of its steps. A loan changes no result.
//
// Only shards below feature.Pieces borrow. The others cut such a record.

// askEvery is the shortest time between two calls for memory.
const askEvery = int64(time.Second)

// Reserve is memory that shards share. It is safe for concurrent use.
type Reserve struct {
	recall   func()
	wantedAt atomic.Int64

	mu   sync.Mutex // guards free, and the loans of the reserve
	free int
}

// NewReserve returns a reserve of so many bytes. It calls recall when it has refused a loan: the shards should then give back what they
// have not used of late. recall must not wait for a shard.
func NewReserve(bytes int, recall func()) *Reserve { return &Reserve{free: bytes, recall: recall} }

// Loan is what one shard has of a reserve. A nil Loan gets nothing.
type Loan struct {
	from  *Reserve
	bytes int
	ended bool
}

// Open returns an empty loan.
func (r *Reserve) Open() *Loan { return &Loan{from: r} }

// Resize changes the size of the loan, and reports whether the reserve has enough for that. Shrinking always succeeds. now is the
// time of the shard's log, in Unix nanoseconds.
func (l *Loan) Resize(bytes int, now int64) bool {
	if l == nil {
		return false
	}
	r := l.from
	r.mu.Lock()
	granted := !l.ended && bytes-l.bytes <= r.free
	if granted {
		r.free -= bytes - l.bytes
		l.bytes = bytes
	}
	r.mu.Unlock()
	if !granted && now-r.wantedAt.Load() >= askEvery {
		r.wantedAt.Store(now)
		r.recall()
	}
	return granted
}

// WantedAt returns about when the reserve last refused a loan to any shard, or 0.
func (l *Loan) WantedAt() int64 {
	if l == nil {
		return 0
	}
	return l.from.wantedAt.Load()
}

// End gives everything back for good.
func (l *Loan) End() {
	if l == nil {
		return
	}
	l.from.mu.Lock()
	defer l.from.mu.Unlock()
	l.from.free += l.bytes
	l.bytes, l.ended = 0, true
}
