package shard

import (
	"time"
)

const (
	// lingerFrom is how many commands must be under way for a group to linger.
	lingerFrom = 8
	// maxLinger bounds what lingering adds to the latency of a command.
	maxLinger = 10 * time.Millisecond
)

// linger holds the next entry back until the callers of the last one have had time to send again. Otherwise concurrent callers
// fall into sets that take turns, each with entries and syncs of its own. busy is how many commands were in the last entry or waited
// for it, and took is how long that entry took, which also bounds the wait.
func (g *Group) linger(busy int, took time.Duration) {
	if busy < lingerFrom {
		return
	}
	timer := time.NewTimer(min(took, maxLinger))
	defer timer.Stop()
	select {
	case <-g.queue.reaches(min(busy-busy/8, g.cfg.MaxEntryCommands/crowdedShare)):
	case <-timer.C:
	}
}

// reaches returns a channel that is closed once n commands wait, or any is postponed. A later call replaces it.
func (q *queue) reaches(n int) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	reached := make(chan struct{})
	q.wanted, q.reached = n, reached
	q.noteLengthLocked()
	return reached
}

func (q *queue) noteLengthLocked() {
	enough := q.waiting >= q.wanted || q.postponed.commands > 0
	if q.reached != nil && enough {
		close(q.reached)
		q.reached = nil
	}
}
