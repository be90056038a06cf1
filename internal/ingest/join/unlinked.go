package join

import (
	"fmt"
	"maps"
	"sync"
	"time"
)

const (
	// LinkPatience is how long a row may meet the condition of once and lead to no instance.
	LinkPatience = time.Minute
	// maxUnlinked bounds the rows that are known by name.
	maxUnlinked = 100_000
)

// Unlinked has the rows that meet the condition of once, and lead to no instance yet. Programs fill keys in later transactions, so
// that is no fault at first. The zero value is empty, and it is safe for concurrent use.
type Unlinked struct {
	mu   sync.Mutex // guards the fields below
	rows map[uint64]Waiting
	// beyond counts the rows for which there was no room.
	beyond int
}

// Waiting is a row of Unlinked.
type Waiting struct {
	Place string
	Why   error
	since time.Time
}

func (u *Unlinked) note(key uint64, place string, why error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch _, known := u.rows[key]; {
	case known:
	case len(u.rows) >= maxUnlinked:
		u.beyond++
	case u.rows == nil:
		u.rows = map[uint64]Waiting{}
		fallthrough
	default:
		u.rows[key] = Waiting{place, why, time.Now()}
	}
}

func (u *Unlinked) forget(key uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.rows, key)
}

var errMany = fmt.Errorf("more than %d rows meet the condition of once and lead to no instance", maxUnlinked)

// Take removes and returns the rows that have waited since before a time.
func (u *Unlinked) Take(before time.Time) (late []Waiting) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.rows, func(_ uint64, w Waiting) bool {
		if w.since.Before(before) {
			late = append(late, w)
		}
		return w.since.Before(before)
	})
	for ; u.beyond > 0; u.beyond-- {
		late = append(late, Waiting{Place: "a further row", Why: errMany})
	}
	return late
}
