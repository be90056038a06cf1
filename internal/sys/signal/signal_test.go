package signal

import (
	"sync"
	"testing"
)

// isReady reports whether a receive from ch would not block, and receives.
func isReady(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func TestWakeKeepsOneSet(t *testing.T) {
	w := NewWake()
	if isReady(w) {
		t.Error("a new Wake is set")
	}
	w.Set()
	w.Set()
	if !isReady(w) {
		t.Error("a Set before the receive was lost")
	}
	if isReady(w) {
		t.Error("two Sets woke the worker twice")
	}
	w.Set()
	if !isReady(w) {
		t.Error("a Set after the receive was lost")
	}
}

// A worker that reads the state after each receive sees the last change.
func TestWakeMissesNoChange(t *testing.T) {
	const changes = 1000
	w := NewWake()
	var mu sync.Mutex // guards state
	state := 0
	var all sync.WaitGroup
	for range changes {
		all.Go(func() {
			mu.Lock()
			state++
			mu.Unlock()
			w.Set()
		})
	}
	for seen := 0; seen < changes; {
		<-w
		mu.Lock()
		seen = state
		mu.Unlock()
	}
	all.Wait()
}

func TestBroadcastWakesAllWhoWait(t *testing.T) {
	var b Broadcast
	b.Fire() // no goroutine waits
	first, second := b.Changed(), b.Changed()
	if isReady(first) || isReady(second) {
		t.Error("a Fire before Changed woke a waiter")
	}
	b.Fire()
	if !isReady(first) || !isReady(second) {
		t.Error("Fire did not wake all waiters")
	}
	if isReady(b.Changed()) {
		t.Error("Changed after Fire does not wait for the next Fire")
	}
}
