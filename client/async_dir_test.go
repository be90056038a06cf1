package client

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client/internal/spool"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A call that is stored and read again is the same, with all its options.
func TestStoredCall(t *testing.T) {
	r := requests{namespace: "shop", catalogIndex: 7, newRequestID: func() string { return "id" }}.stamped()
	ic := r.init("order", "o1", []InitOption{WithMeta(map[string]string{"customer": "42"}), WithVerdictWait(0)})
	ic.pinned = true
	sc := r.step("o1", "pay", "paid", []StepOption{WithExpectedSeq(2), WithVerdictWait(time.Second), WithEventTime(time.Unix(1, 2))})
	for _, c := range []stepCall{ic, sc} {
		b, err := c.encode()
		if err != nil {
			t.Fatal(err)
		}
		got := (&asyncCall{entry: &spool.Entry{Data: b}}).whole()
		if got.key() != (instanceKey{"shop", "o1"}) || !proto.Equal(got.request(), c.request()) || got.wait != c.wait || got.pinned != c.pinned {
			t.Errorf("stored %+v, got %+v", c, got)
		}
	}
	if ic.init.MinCatalogIndex != 0 || ic.init.EventTime == nil || !sc.step.EventTime.AsTime().Equal(time.Unix(1, 2)) {
		t.Errorf("stored %v and %v", ic.init, sc.step)
	}
	bad := stepCall{step: &spexv1.TransitionRequest{Id: "\xff"}}
	if _, err := bad.encode(); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("a call that cannot be encoded: %v", err)
	}
}

func TestStampedRequests(t *testing.T) {
	r := requests{newRequestID: func() string { return "id" }}
	for _, tt := range []struct {
		name string
		r    requests
		opts []StepOption
		want bool
	}{
		{"asynchronous", r.stamped(), nil, true},
		{"with a request id of the caller's", r.stamped(), []StepOption{WithRequestID("mine")}, true},
		{"synchronous", r, nil, false},
	} {
		if got := tt.r.step("o1", "pay", "paid", tt.opts).step.EventTime != nil; got != tt.want {
			t.Errorf("%s: has an event time: %v", tt.name, got)
		}
	}
}

// Only a server's answer ends a call that has a directory to wait in.
func TestWaits(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{ErrClosed, true},
		{GivenUp(ErrClosed, true), true},
		{&Error{Reason: typesv1.Reason_REASON_NO_LEADER}, true},
		{&Error{Reason: typesv1.Reason_REASON_DISK_SPACE}, true},
		{&Error{Reason: typesv1.Reason_REASON_MEMORY}, true},
		{&Error{Message: "a proxy says 403"}, true},
		{&Error{Reason: typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND}, false},
		{&Error{Reason: typesv1.Reason_REASON_OUTCOME_UNKNOWN}, false},
		{&DeviationError{Response: &spexv1.StepResponse{}}, false},
	} {
		if got := needsRetry(tt.err); got != tt.want {
			t.Errorf("%v: %v", tt.err, got)
		}
	}
}

// A full directory does not hold callers up either: they get ErrFull, which is counted and
// passed to the Handler.
func TestAsyncDirFull(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir, MaxDirBytes: MinDirBytes, Buffer: 1}, nil)
		defer r.end()
		begun := time.Now()
		big := string(bytes.Repeat([]byte("x"), 100_000))
		full := 0
		for range 20 {
			c := r.call("x1", nil)
			c.step.ToState = big
			if err := r.add(t.Context(), c); err == ErrFull {
				full++
			} else if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if s := r.stats(); time.Since(begun) > 0 || full < 10 || full > 12 || s.Full != uint64(full) || s.Waiting != 20-full || len(r.failed) != full {
			t.Errorf("after %v %d calls did not fit, the handler received %d, counted %+v", time.Since(begun), full, len(r.failed), s)
		}
		if err := r.flush(t.Context()); err != nil || r.stats().Stored != uint64(20-full) {
			t.Errorf("%v, %+v", err, r.stats())
		}
	})
}

// Instances whose steps cannot be stored now do not hold up the others, and get their turn when
// their steps can be stored.
func TestAsyncDirPartOfTheCluster(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir, Workers: 4}, nil)
		defer r.end()
		const bad = "abcdefghijklmnopqrstuvwxyz"
		for _, id := range bad {
			if err := r.add(t.Context(), r.call(string(id)+"1", &Error{Reason: typesv1.Reason_REASON_NO_LEADER})); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 9 {
			if err := r.add(t.Context(), r.call(fmt.Sprint("X", i), nil)); err != nil {
				t.Fatal(err)
			}
		}
		// Each call takes a second: 7 until all were tried, and 9 for the steps.
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if s := r.stats(); len(r.of("X")) != 9 || s.Stored != 9 || s.Waiting != len(bad) || len(r.failed) > 0 {
			t.Errorf("after 20 s %v were stored, and the handler received %v: %+v", r.of("X"), r.failed, s)
		}
		r.mu.Lock()
		clear(r.results)
		r.mu.Unlock()
		begun := time.Now()
		if err := r.flush(t.Context()); err != nil || time.Since(begun) > 10*time.Second {
			t.Errorf("the rest took %v: %v", time.Since(begun), err)
		}
	})
}

// A single worker sends the steps of other instances between its attempts for one that cannot be
// stored now.
func TestAsyncDirOneWorker(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir, Workers: 1}, nil)
		defer r.end()
		if err := r.add(t.Context(), r.call("b1", &Error{Reason: typesv1.Reason_REASON_NO_LEADER})); err != nil {
			t.Fatal(err)
		}
		for i := range 9 {
			if err := r.add(t.Context(), r.call(fmt.Sprint("X", i), nil)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(30 * time.Second) // each call takes a second
		synctest.Wait()
		if s := r.stats(); len(r.of("X")) != 9 || s.Stored != 9 || s.Waiting != 1 {
			t.Errorf("after 30 s %v were stored: %+v", r.of("X"), s)
		}
	})
}

// A call that can wait in the directory returns when its shard has no leader; other calls keep
// trying.
func TestAsyncDirNoLeader(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		net := newNet("a:1")
		net.node("a:1").script = []fault{reason(typesv1.Reason_REASON_NO_LEADER)}
		c := net.client(t, func(o *Options) { o.Async.Dir = dir }, "a:1")
		sc := c.requests().step("o1", "pay", "paid", nil)
		if _, err := c.sendStep(c.async.ctx, sc); errors.Is(err, ErrNoLeader) != (dir != "") {
			t.Errorf("directory %q: %v", dir, err)
		}
		if err := c.TransitionAsync(t.Context(), "o1", "pay", "paid"); err != nil {
			t.Error(err)
		}
		if err := c.Flush(t.Context()); err != nil || c.AsyncStats().Stored != 1 {
			t.Errorf("directory %q: %v, %+v", dir, err, c.AsyncStats())
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		net.stop()
	}
}

// FuzzStoredCall checks that decodeCall accepts or refuses any bytes, and that an accepted call
// survives being stored again.
func FuzzStoredCall(f *testing.F) {
	for _, c := range []stepCall{
		{init: &spexv1.InitInstanceRequest{Id: "o1", Spec: "order"}},
		{step: &spexv1.TransitionRequest{Id: "o1", Action: "pay"}, wait: verdictWait{on: true, max: 5}},
	} {
		b, err := c.encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := decodeCall(b)
		if err != nil {
			return
		}
		again, err := c.encode()
		if err != nil {
			t.Fatal(err)
		}
		if d, err := decodeCall(again); err != nil || d.key() != c.key() || d.event(nil) != c.event(nil) {
			t.Errorf("%q was read as %+v, and then as %+v, %v", b, c, d, err)
		}
	})
}
