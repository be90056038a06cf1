package workers

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The bubble also fails if a goroutine outlives Close.
func TestPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		var done atomic.Int32
		work := func() {
			time.Sleep(time.Second)
			done.Add(1)
		}
		for range 3 * maxIdle {
			p.Go(work)
		}
		time.Sleep(time.Second)
		if synctest.Wait(); done.Load() != 3*maxIdle || len(p.idle) != maxIdle {
			t.Errorf("%d functions ran at the same time, and %d goroutines stay", done.Load(), len(p.idle))
		}
		if p.Go(work); len(p.idle) != maxIdle-1 {
			t.Error("an idle goroutine was not used")
		}
		p.Stop()
		p.Go(work)
		if p.Close(); done.Load() != 3*maxIdle+2 {
			t.Errorf("Close returned after %d functions", done.Load())
		}
	})
}
