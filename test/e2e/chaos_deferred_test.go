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
)

// asyncCaller is a Go client that reports steps all the time without waiting for them, so that faults hit deferred steps.
type asyncCaller struct {
	a    *arena
	c    *client.Client
	stop func()
	// rounds is how many steps each instance has taken. It may be read after stop.
	rounds int
}

func asyncID(i int) string { return fmt.Sprintf("meter-%d", i) }

func startAsyncCaller(a *arena) *asyncCaller {
	t := a.t
	applyText(t, a.servers, asyncSpec)
	c, err := client.Dial(t.Context(), a.identified(client.Options{Addresses: a.addresses(), Async: client.Async{Buffer: 1 << 16}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	for i := range asyncInstances {
		if err := c.InitAsync(t.Context(), "meter", asyncID(i)); err != nil {
			t.Fatal(err)
		}
	}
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
		c.rounds++
		round := client.WithData(map[string]string{"round": strconv.Itoa(c.rounds)})
		for i := range asyncInstances {
			if err := c.c.TransitionAsync(context.WithoutCancel(ctx), asyncID(i), "add", "open", round); err != nil {
				c.a.t.Error(err)
				return
			}
			_ = signal.Sleep(ctx, asyncPace)
		}
	}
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
	t := c.a.t
	for i := range asyncInstances {
		stored := 0
		for step, err := range c.a.admin.History(ctx, asyncID(i)) {
			if err != nil {
				t.Fatal(err)
			}
			if step.GetSeq() == 1 {
				continue
			}
			stored++
			if step.GetData()["round"] != strconv.Itoa(stored) || step.GetConformance() != "ok" {
				t.Fatalf("%s has %v in place of round %d", asyncID(i), step, stored)
			}
		}
		if stored != c.rounds {
			t.Errorf("%s has %d of %d steps", asyncID(i), stored, c.rounds)
		}
	}
}
