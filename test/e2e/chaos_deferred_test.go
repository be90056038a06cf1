//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// At this pace, an instance has its response before its next step, so the steps are deferrable.
	asyncInstances = 100
	asyncPace      = 10 * time.Millisecond
	asyncSpec      = "{name: meter, model: specification, transitions: [[open, add, open]]}"
	// New instances take over after asyncLife rounds. With long histories, the small cache of these servers would force one checkpoint
	// after another.
	asyncLife = 8
)

// asyncCaller is a Go client that reports steps all the time without waiting for them, so that faults hit deferred steps.
type asyncCaller struct {
	a    *arena
	c    *client.Client
	stop func()
	// rounds counts the rounds, in each of which asyncInstances instances take a step. It may be read after stop.
	rounds int
}

func asyncID(round, i int) string { return fmt.Sprintf("meter-%d-%d", round/asyncLife, i) }

func startAsyncCaller(a *arena) *asyncCaller {
	t := a.t
	applyText(t, a.servers, asyncSpec)
	c, err := client.Dial(t.Context(), a.identified(client.Options{Addresses: a.addresses(), Async: client.Async{Buffer: 1 << 16}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	caller := &asyncCaller{a: a, c: c, stop: func() {
		cancel()
		work.Wait()
	}}
	t.Cleanup(caller.stop)
	work.Go(func() { caller.report(ctx) })
	return caller
}

// report gives each instance a step in turn. It completes the round in which ctx ends.
func (c *asyncCaller) report(ctx context.Context) {
	for ctx.Err() == nil {
		for i := range asyncInstances {
			if err := c.step(context.WithoutCancel(ctx), asyncID(c.rounds, i)); err != nil {
				c.a.t.Error(err)
				return
			}
			_ = signal.Sleep(ctx, asyncPace)
		}
		c.rounds++
	}
}

// step begins an instance in its first round, and later sends a step with its number.
func (c *asyncCaller) step(ctx context.Context, id string) error {
	number := c.rounds % asyncLife
	if number == 0 {
		return c.c.InitAsync(ctx, "meter", id)
	}
	return c.c.TransitionAsync(ctx, id, "add", "open", client.WithData(map[string]string{"number": strconv.Itoa(number)}))
}

// end stops the steps, and waits for their responses.
func (c *asyncCaller) end() {
	c.stop()
	ctx, cancel := context.WithTimeout(context.Background(), 2*recovery)
	defer cancel()
	if err := c.c.Flush(ctx); err != nil {
		c.a.t.Fatal(err)
	}
}

// check demands that each step was applied once and in its order, and that none is accused.
func (c *asyncCaller) check(ctx context.Context) {
	for first := 0; first < c.rounds; first += asyncLife {
		for i := range asyncInstances {
			c.checkHistory(ctx, asyncID(first, i), min(asyncLife, c.rounds-first))
		}
	}
}

func (c *asyncCaller) checkHistory(ctx context.Context, id string, steps int) {
	t := c.a.t
	stored := 0
	for step, err := range c.a.admin.History(ctx, id) {
		if err != nil {
			t.Fatal(err)
		}
		inOrder := stored == 0 || step.GetData()["number"] == strconv.Itoa(stored)
		if !inOrder || step.GetConformance() != "ok" {
			t.Fatalf("%s has %v in place of step %d", id, step, stored)
		}
		stored++
	}
	if stored != steps {
		t.Errorf("%s has %d of %d steps", id, stored, steps)
	}
}
