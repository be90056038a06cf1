package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Without a server a program continues at its own pace: each call returns at once. Calls that
// do not fit are counted and passed to the handler, but not on the goroutine of the caller.
func TestAsyncOutageHoldsNobodyUp(t *testing.T) {
	for name, dial := range map[string]func(context.Context, string) (net.Conn, error){
		"refused": func(context.Context, string) (net.Conn, error) { return nil, errors.New("connection refused") },
		"hangs": func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var told atomic.Int64
				c, err := Dial(context.Background(), Options{
					Addresses: []string{"down:7300", "too:7300"}, Dialer: dial, IgnoreTimeouts: true,
					Handler: func(_ context.Context, e *Event) error {
						if e.Err == ErrFull && e.Async && e.ID != "" {
							told.Add(1)
						}
						return nil
					},
				})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				full := 0
				for i := range 3000 {
					begin := time.Now()
					if err := c.InitAsync(context.Background(), "order", fmt.Sprint(i)); err == ErrFull {
						full++
					} else if err != nil {
						t.Fatal(err)
					}
					if d := time.Since(begin); d > 0 {
						t.Errorf("call %d took %v", i, d)
					}
					time.Sleep(3 * time.Millisecond)
				}
				synctest.Wait()
				if s := c.AsyncStats(); full < 1500 || s.Full != uint64(full) || s.HandedOver+s.Full != 3000 || s.Waiting < DefaultAsyncBuffer {
					t.Errorf("%d calls got ErrFull, counted %+v", full, s)
				}
				if int(told.Load()) != full {
					t.Errorf("the handler received %d of %d calls that did not fit", told.Load(), full)
				}
			})
		})
	}
}

// What decides whether a caller waits for room: signs of life, answers, and leaders.
func TestAsyncOutageBeginsAndEnds(t *testing.T) {
	noLeader := &Error{Reason: typesv1.Reason_REASON_NO_LEADER}
	for _, tt := range []struct {
		name string
		do   func(r *record)
		want error
	}{
		{"servers answer", func(*record) {}, context.DeadlineExceeded},
		{"nobody gives a sign of life", func(r *record) { r.gone = true }, ErrFull},
		{"no leader for any call under way", func(r *record) {
			r.outage.noteAttempt(noLeader, true)
			r.outage.noteAttempt(noLeader, true)
		}, ErrFull},
		{"no leader for one of two", func(r *record) { r.outage.noteAttempt(noLeader, true) }, context.DeadlineExceeded},
		{"no leader for calls that somebody waits for", func(r *record) {
			r.outage.noteAttempt(noLeader, false)
			r.outage.noteAttempt(noLeader, false)
		}, context.DeadlineExceeded},
		{"an answer since", func(r *record) {
			r.outage.noteAttempt(noLeader, true)
			r.outage.noteAttempt(noLeader, true)
			r.outage.noteAttempt(&Error{Reason: typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND}, false)
		}, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRecord(t, Async{Buffer: 2}, nil)
			defer r.end()
			for _, n := range []string{"x1", "y1"} {
				if err := r.add(context.Background(), r.call(n, nil)); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			tt.do(r)
			ctx, cancel := context.WithTimeout(context.Background(), 600*time.Millisecond)
			defer cancel()
			if err := r.add(ctx, r.call("z1", nil)); !errors.Is(err, tt.want) {
				t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
			}
			// Any outage ends once calls are answered.
			time.Sleep(time.Second)
			r.outage.noteAttempt(nil, true)
			if err := r.add(context.Background(), r.call("z2", nil)); err != nil {
				t.Errorf("%s: afterwards %v", tt.name, err)
			}
		})
	}
}

// With FailWhenFull only the caller learns of ErrFull while servers answer, since the caller
// handles it.
func TestAsyncFullIsNotToldWhenAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Buffer: 1, FailWhenFull: true}, nil)
		defer r.end()
		for i, want := range []error{nil, ErrFull, ErrFull} {
			if i == 2 {
				synctest.Wait() // until the probe has had its answer, which would end the outage
				r.outage.change(func() { r.outage.silent = true })
			}
			if err := r.add(context.Background(), r.call(fmt.Sprint("x", i), nil)); err != want {
				t.Errorf("call %d: %v, want %v", i, err, want)
			}
		}
		synctest.Wait()
		if len(r.failed) != 1 || r.failed[0] != "x2" || r.stats().Full != 2 {
			t.Errorf("the handler received %v, counted %+v", r.failed, r.stats())
		}
	})
}
