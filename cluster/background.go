package cluster

import (
	"time"

	"github.com/spexio/spex/internal/sys/panics"
)

// background runs the work that a node does alongside answering a request. The
// deterministic simulation does one thing at a time, so it has its own implementation.
type background interface {
	// watch runs f in a goroutine after the delay d. f must return once its context has
	// ended. To stop f, the caller ends that context and then calls end, which keeps f from
	// starting, or waits until f has returned, and continues a panic of f. In the simulation
	// watch never runs f: the schedule does the work of the loops.
	watch(d time.Duration, f func()) (end func())
	// do runs f in a goroutine. Callers may wait for its result, so the simulation
	// runs f at once.
	do(f func())
}

// goroutines is the background of a real node.
type goroutines struct{}

func (goroutines) watch(d time.Duration, f func()) (end func()) {
	done := make(chan *panics.Panic, 1)
	timer := time.AfterFunc(d, func() {
		defer close(done)
		done <- panics.Catch(f)
	})
	return func() {
		if timer.Stop() {
			close(done)
		}
		if p := <-done; p != nil {
			panic(p)
		}
	}
}

func (goroutines) do(f func()) { go f() }
