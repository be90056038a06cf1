// Package signal wakes goroutines when something has changed. A signal carries
// no value: the goroutine reads the new state itself.
package signal

import "sync"

// Wake wakes one worker. The worker receives from the channel, and then does all the work that it
// finds. If Set is called while the worker is busy, the worker finds the signal when it receives
// again; several such calls count as one. NewWake creates a Wake.
type Wake chan struct{}

// NewWake returns a Wake that is not set.
func NewWake() Wake { return make(Wake, 1) }

// Set wakes the worker. It never blocks.
func (w Wake) Set() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// Broadcast wakes all goroutines that wait for the next change of something. The
// zero value is ready to use, and safe for concurrent use.
type Broadcast struct {
	mu sync.Mutex // guards ch
	ch chan struct{}
}

// Changed returns a channel that the next Fire closes. The caller must call Changed before it reads
// the state, so that it misses no change.
func (b *Broadcast) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Fire wakes the goroutines that wait now. A channel that Changed returns later is closed by the
// next Fire.
func (b *Broadcast) Fire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}
