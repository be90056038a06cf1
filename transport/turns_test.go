package transport

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// One caller's calls take the places one after another, and a call that waits for something gives up its place.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			turns   turns
			open    sync.WaitGroup
			mu      sync.Mutex
			started int
		)
		quick, slow := make(chan struct{}), make(chan struct{})
		call := func(end chan struct{}) {
			turns.start(&open, func() {
				mu.Lock()
				started++
				mu.Unlock()
				<-end
			})
		}
		check := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if started != want {
				t.Errorf("%s: %d calls have begun, want %d", when, started, want)
			}
		}
		for range turnPlaces {
			call(slow)
		}
		for range 2 * turnPlaces {
			call(quick)
		}
		check("with full places", turnPlaces)
		time.Sleep(turnTime)
		check("after a turn", 2*turnPlaces)
		close(quick)
		check("after quick calls", 3*turnPlaces)
		close(slow)
		open.Wait()
		if synctest.Wait(); turns.running != 0 || len(turns.waiting) != 0 {
			t.Errorf("%d calls run and %d wait at the end", turns.running, len(turns.waiting))
		}
	})
}
