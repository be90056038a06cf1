package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/wire/slot"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// withAndWithoutLinks runs a test with links, and with nodes that refuse them.
func withAndWithoutLinks(t *testing.T, f func(t *testing.T, noLinks bool)) {
	for _, noLinks := range []bool{false, true} {
		t.Run(fmt.Sprintf("noLinks=%t", noLinks), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, noLinks) })
		})
	}
}

// inSlots returns an instance id whose slot is in the lower or the upper half.
func inSlots(upper bool) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("i", i); (slot.Of("default", id) >= slot.Count/2) == upper {
			return id
		}
	}
}

// Each step goes straight to the leader of its shard, also after the leaders have changed.
func TestStepsGoToTheirLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1", "b:1", "c:1")
		defer net.stop()
		routes := func(leaders ...string) *spexv1.Routes {
			return &spexv1.Routes{Ranges: []*spexv1.SlotRange{{Shard: 1}, {FirstSlot: slot.Count / 2, Shard: 2}}, Leaders: leaders}
		}
		net.routes = routes("b:1", "c:1")
		c := net.client(t, nil, "a:1")
		defer c.Close()
		send := func(id string, upper bool) {
			t.Helper()
			if _, err := c.Transition(context.Background(), inSlots(upper), "pay", "paid", WithRequestID(id)); err != nil {
				t.Fatal(err)
			}
		}
		send("first", false) // the client does not know the routes yet
		synctest.Wait()
		send("low", false)
		send("high", true)
		synctest.Wait() // each new link brings routes
		c.links.learnRoutes(routes("c:1", "gone:1"))
		send("moved", false)
		send("the leader cannot be reached", true)
		for address, want := range map[string][]string{"a:1": {"first", "the leader cannot be reached"}, "b:1": {"low"}, "c:1": {"high", "moved"}} {
			if got := net.node(address).requests(); !slices.Equal(got, want) {
				t.Errorf("node %s received %q, want %q", address, got, want)
			}
		}
	})
}

// A caller that gives up learns at once that its step may be applied. Other calls on the link do not
// wait for the one without an answer.
func TestACallDoesNotHoldUpOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		net.node("a:1").script = []fault{hang}
		c := linked(net.client(t, nil, "a:1"))
		defer c.Close()
		ctx, cancel := context.WithCancel(context.Background())
		var work sync.WaitGroup
		work.Go(func() {
			_, err := c.Transition(ctx, "x", "pay", "paid")
			var e *Error
			if !errors.Is(err, context.Canceled) || !errors.As(err, &e) || e.NotApplied {
				t.Errorf("the call that was given up: %v", err)
			}
		})
		synctest.Wait()
		begun := time.Now()
		for range 3 {
			if _, err := c.Transition(context.Background(), "y", "pay", "paid"); err != nil {
				t.Error(err)
			}
		}
		cancel()
		work.Wait()
		if took := time.Since(begun); took != 0 {
			t.Errorf("took %v", took)
		}
	})
}

// A step without an answer is sent again after AttemptTimeout, and by its deadline the call ends.
func TestLinkTimeouts(t *testing.T) {
	for _, tc := range []struct {
		name    string
		options func(*Options)
		want    error
		took    time.Duration
	}{
		{"another attempt", func(o *Options) { o.AttemptTimeout = 3 * time.Second }, nil, 4 * time.Second},
		{"the call is shorter than an attempt", func(o *Options) { o.Timeout = 2 * time.Second }, context.DeadlineExceeded, 2 * time.Second},
		{"attempts are not bounded", func(o *Options) { o.AttemptTimeout = -1 }, context.DeadlineExceeded, DefaultTimeout},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNet("a:1")
				defer net.stop()
				net.node("a:1").script = []fault{hang}
				c := linked(net.client(t, tc.options, "a:1"))
				defer c.Close()
				begun := time.Now()
				_, err := c.Transition(context.Background(), "x", "pay", "paid")
				if !errors.Is(err, tc.want) || time.Since(begun).Round(time.Second) != tc.took {
					t.Errorf("got %v after %v", err, time.Since(begun))
				}
			})
		})
	}
}

// Calls on a link that breaks are in doubt, and repeated with their request ids.
func TestLinkBreaksUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1", "b:1")
		defer net.stop()
		for i := range 300 {
			f := []fault{nil, nil, nil, dropAfter, nil, nil, dropBefore}[i%7]
			net.node("a:1").script = append(net.node("a:1").script, f)
		}
		c := linked(net.client(t, nil, "a:1", "b:1"))
		defer c.Close()
		var work sync.WaitGroup
		for n := range 40 {
			work.Go(func() {
				for i := range 20 {
					resp, err := c.Transition(context.Background(), fmt.Sprint("x", n), "pay", fmt.Sprint("s", i))
					if err != nil || resp.GetSeq() != uint64(i+1) || resp.GetState() != fmt.Sprint("s", i) || resp.GetVerdict() != typesv1.Verdict_VERDICT_OK {
						t.Errorf("step %d: %v, %v", i, resp, err)
						return
					}
				}
			})
		}
		work.Wait()
	})
}
