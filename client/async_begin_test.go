package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// nursery is the backend of a queue. It refuses the steps of instances that have not begun, and takes a millisecond for each call.
type nursery struct {
	// record stands for the methods that make no difference.
	record
	t *testing.T

	mu sync.Mutex // guards the fields below
	// stored has the actions of each instance that has begun.
	stored   map[string][]string
	heard    []error
	attempts int
	down     bool
}

func newNursery(t *testing.T, opts Async) *nursery {
	n := &nursery{t: t, stored: map[string][]string{}}
	opts.OnError = func(e *Event) { n.with(func() { n.heard = append(n.heard, e.Err) }) }
	opts, err := opts.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.asyncQueue = cancel, newAsyncQueue(ctx, opts, nil, n, slog.New(slog.DiscardHandler))
	if err := n.open(n.alarm, func(bool) {}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.end)
	return n
}

func (n *nursery) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *nursery) sendStep(_ context.Context, sc stepCall) (*spexv1.StepResponse, error) {
	<-time.After(time.Millisecond)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.attempts++
	id := sc.key().id
	switch {
	case n.down:
		return nil, &Error{Reason: typesv1.Reason_REASON_NO_LEADER, NotApplied: true}
	case sc.init == nil && n.stored[id] == nil:
		return nil, &Error{Reason: typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, NotApplied: true}
	}
	n.stored[id] = append(n.stored[id], cmp.Or(sc.step.GetAction(), "begin"))
	return &spexv1.StepResponse{Seq: uint64(len(n.stored[id]))}, nil
}

// begin is another program that begins an instance.
func (n *nursery) begin(id string) { n.with(func() { n.stored[id] = []string{"begin"} }) }

// send queues calls of an instance, and fails if one has to wait for room for a second.
func (n *nursery) send(id string, actions ...string) {
	n.t.Helper()
	r := requests{newRequestID: func() string { return "r" }}.stamped()
	for _, action := range actions {
		sc := r.step(id, action, "", nil)
		if action == "begin" {
			sc = r.init("sale", id, nil)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		err := n.add(ctx, sc)
		cancel()
		if err != nil {
			n.t.Fatalf("%s of %s: %v", action, id, err)
		}
	}
}

// after lets time pass, and checks what an instance has by then, and how many refusals were heard.
func (n *nursery) after(d time.Duration, id, actions string, refusals int) {
	n.t.Helper()
	<-time.After(d)
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	other := slices.ContainsFunc(n.heard, func(err error) bool { return !errors.Is(err, ErrInstanceNotFound) })
	if got := strings.Join(n.stored[id], " "); got != actions || len(n.heard) != refusals || other {
		n.t.Fatalf("%s has %q, and the errors are %v; want %q and %d refusals", id, got, n.heard, actions, refusals)
	}
}

func TestAStepWaitsForTheBeginning(t *testing.T) {
	for name, story := range map[string]struct {
		opts Async
		tell func(n *nursery)
	}{
		"of another program": {tell: func(n *nursery) {
			n.send("a", "pay", "ship")
			n.after(time.Minute, "a", "", 0)
			if s := n.stats(); s.NotBegun != 1 || s.Waiting != 2 {
				n.t.Errorf("the counts are %+v", s)
			}
			n.begin("a")
			n.after(beginPause+2*beginTick, "a", "begin pay ship", 0)
		}},
		"that is queued behind it": {tell: func(n *nursery) {
			n.send("a", "pay")
			n.after(time.Minute, "a", "", 0)
			n.send("a", "ship", "begin", "refund")
			n.after(2*beginTick, "a", "begin pay ship refund", 0)
		}},
		"for the stated time": {tell: func(n *nursery) {
			n.send("a", "pay", "ship")
			n.after(DefaultBeginWait-time.Second, "a", "", 0)
			n.after(2*time.Second, "a", "", 2)
		}},
		"unless it must not": {opts: Async{BeginWait: -1}, tell: func(n *nursery) {
			n.send("a", "pay")
			n.after(2*time.Millisecond, "a", "", 1)
		}},
		"anew after an outage": {tell: func(n *nursery) {
			n.send("a", "pay")
			n.after(time.Second, "a", "", 0)
			n.with(func() { n.down = true })
			n.after(time.Hour, "a", "", 0)
			n.with(func() { n.down = false })
			n.after(time.Minute, "a", "", 0)
			n.begin("a")
			n.after(3*time.Second, "a", "begin pay", 0)
		}},
		"until Close": {tell: func(n *nursery) {
			n.send("a", "pay", "ship")
			n.after(time.Second+beginTick/2, "a", "", 0)
			n.end()
			n.after(0, "a", "", 2)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { story.tell(newNursery(t, story.opts)) })
		})
	}
}

func TestFlushShortensTheWaitForABeginning(t *testing.T) {
	for name, tc := range map[string]struct {
		opts   Async
		outage bool
		alone  bool
		want   time.Duration
	}{
		"by default":          {want: flushBeginWait},
		"less in an outage":   {outage: true, want: afterOutage},
		"in one process":      {alone: true},
		"not if it was given": {opts: Async{BeginWait: time.Minute}, want: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, begun := newNursery(t, tc.opts), time.Now()
			n.unbegun.alone = tc.alone
			if tc.outage {
				n.outage.noteAttempt(&Error{Reason: typesv1.Reason_REASON_NO_LEADER}, false)
			}
			n.send("a", "pay")
			err := n.flush(context.Background())
			if took := time.Since(begun); err != nil || took < tc.want || took > tc.want+2*beginTick {
				t.Errorf("%s: Flush took %v: %v", name, took, err)
			}
			n.after(0, "a", "", 1)
		})
	}
}

func TestStepsThatWaitForBeginningsHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const buffer, workers = 32, 8
		const many = buffer * unbegunBuffers
		n := newNursery(t, Async{Buffer: buffer, Workers: workers, BeginWait: time.Hour})
		for i := range many {
			n.send(fmt.Sprint(i), "pay")
		}
		n.send("other", "begin", "pay")
		n.after(time.Second, "other", "begin pay", 0)

		n.with(func() { n.attempts = 0 })
		n.after(time.Second, "0", "", 0)
		n.with(func() {
			if most := workers / 4 * int(time.Second/beginTick+1); n.attempts > most {
				t.Errorf("%d attempts in a second, want at most %d", n.attempts, most)
			}
		})

		// Further steps take room, so memory is bounded.
		for i := range buffer {
			n.send(fmt.Sprint(many+i), "pay")
		}
		n.after(time.Second, "0", "", 0)
		if len(n.room) != buffer {
			t.Errorf("%d calls take room, want %d", len(n.room), buffer)
		}

		for i := range many + buffer {
			n.begin(fmt.Sprint(i))
		}
		n.after(time.Second, fmt.Sprint(many), "begin pay", 0)
		if s := n.stats(); s.Waiting != 0 || s.NotBegun != 0 || len(n.room) != 0 || n.unbegun.outside != 0 {
			t.Errorf("the counts are %+v, %d calls take room, and %d are outside", s, len(n.room), n.unbegun.outside)
		}
	})
}

func TestAStepWaitsForTheBeginningThroughARestart(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := newNursery(t, Async{Dir: dir})
		n.send("a", "pay")
		n.after(time.Second, "a", "", 0)
		n.end()
		n.after(0, "a", "", 0)

		n = newNursery(t, Async{Dir: dir})
		n.after(time.Minute, "a", "", 0)
		n.begin("a")
		n.after(3*time.Second, "a", "begin pay", 0)
	})
}
