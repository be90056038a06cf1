//go:build e2e

package e2e

import (
	"testing"
	"time"
)

// wait sleeps. Tests need it to poll other processes, whose clocks they cannot control.
func wait(d time.Duration) { <-time.After(d) }

// waitUntil polls until a condition holds.
func waitUntil(t *testing.T, what string, patience time.Duration, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !cond(); wait(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v in vain for %s", patience, what)
		}
	}
}

// A progress tells a count that has stopped from one that is slow, as on a busy machine.
type progress struct {
	count   int64
	changed time.Time
}

// stalled reports whether the count has been the same in all calls for longer than patience.
func (p *progress) stalled(count int64, patience time.Duration) bool {
	if count != p.count || p.changed.IsZero() {
		p.count, p.changed = count, time.Now()
	}
	return time.Since(p.changed) > patience
}

// awaitCount waits until a count has reached a goal, however slowly. It fails if the count stands still for longer than patience.
func awaitCount(t *testing.T, what string, goal int64, patience time.Duration, count func() int64) {
	t.Helper()
	var p progress
	for n := count(); n < goal; n = count() {
		if p.stalled(n, patience) {
			t.Fatalf("%s have stood at %d for %s, want %d", what, n, patience, goal)
		}
		wait(50 * time.Millisecond)
	}
}
