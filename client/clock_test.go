package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// clockRig is a client whose clock the test sets, with a node that tells the right time.
type clockRig struct {
	*Client
	t    *testing.T
	node *fakeNode
	log  bytes.Buffer
	// ahead is the error of the client's clock, and slow how long the response about the time takes.
	ahead, slow atomic.Int64
	comparisons atomic.Int64
}

func newClockRig(t *testing.T, ahead time.Duration, dir string) *clockRig {
	f := newNet("a:1")
	r := &clockRig{t: t, node: f.node("a:1")}
	r.ahead.Store(int64(ahead))
	tell := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		for _, o := range opts {
			if h, ok := o.(grpc.HeaderCallOption); ok && method == spexv1.ClusterService_GetVersion_FullMethodName {
				r.comparisons.Add(1)
				*h.HeaderAddr = metadata.Pairs(protocol.TimeHeader, time.Now().Format(time.RFC3339Nano))
				<-time.After(time.Duration(r.slow.Load()))
			}
		}
		return err
	}
	r.Client = f.client(t, func(o *Options) {
		o.now = func() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) }
		o.DialOptions, o.Async.Dir = []grpc.DialOption{grpc.WithChainUnaryInterceptor(tell)}, dir
		o.Logger = slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}, "a:1")
	t.Cleanup(func() {
		_ = r.Close()
		f.stop()
	})
	return r
}

// wantTime sends a step, and checks the time that arrives.
func (r *clockRig) wantTime(when string, want time.Time, opts ...StepOption) {
	r.t.Helper()
	ctx := context.Background()
	if err := r.TransitionAsync(ctx, "a", "pay", "paid", opts...); err != nil {
		r.t.Fatal(err)
	}
	if err := r.Flush(ctx); err != nil {
		r.t.Fatal(err)
	}
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	if got := r.node.steps[len(r.node.steps)-1].EventTime.AsTime(); !got.Equal(want) {
		r.t.Errorf("%s: the event time is off by %v", when, got.Sub(want))
	}
}

func TestAWrongClockIsCorrectedAndNamed(t *testing.T) {
	for ahead, says := range map[time.Duration]string{-5 * time.Second: "is 5s behind", time.Hour: "is 1h0m0s ahead of"} {
		for _, dir := range []string{"", t.TempDir()} {
			synctest.Test(t, func(t *testing.T) {
				r := newClockRig(t, ahead, dir)
				r.wantTime("the first step", time.Now())
				r.wantTime("the second step", time.Now())
				given := time.Unix(900_000_000, 0)
				r.wantTime("a time from elsewhere", given, WithEventTime(given))
				<-time.After(clockEvery)
				r.slow.Store(int64(3 * time.Second))
				r.wantTime("after a slow comparison", time.Now())
				r.slow.Store(0)
				r.ahead.Store(0)
				r.wantTime("after the clock was set right", time.Now())
				if log := r.log.String(); strings.Count(log, "the clock of this machine") != 1 || !strings.Contains(log, says) {
					t.Errorf("the log is %q", log)
				}
			})
		}
	}
}

func TestARightClockIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ahead = 900 * time.Millisecond
		r := newClockRig(t, ahead, "")
		r.slow.Store(int64(8 * time.Second))
		for range 20 {
			r.wantTime("with a slow node", time.Now().Add(ahead))
		}
		if n := r.comparisons.Load(); n != 1 || r.log.Len() > 0 {
			t.Errorf("%d comparisons, and the log is %q", n, r.log.String())
		}
	})
}

func TestOnlyTimesOfTheOwnClockAreCorrected(t *testing.T) {
	clock := newOwnClock(time.Now, nil)
	clock.last.Store(&comparison{correction: time.Hour, wall: time.Now().Round(0), at: time.Now()})
	if last, _ := clock.current(); last == nil {
		t.Skip("the clock of this machine has just been set")
	}
	r, now := requests{newRequestID: func() string { return "r" }, clock: clock}, time.Now()
	for given, want := range map[time.Time]time.Duration{now: time.Hour, now.Add(-time.Minute): time.Hour, time.Unix(now.Unix(), 0): 0} {
		sc := r.step("a", "pay", "", []StepOption{WithEventTime(given)})
		clock.correctAtOnce(sc)
		if got := sc.step.EventTime.AsTime().Sub(given); got != want {
			t.Errorf("%v is moved by %v, want %v", given, got, want)
		}
	}
}

func TestAStoredCallKeepsThatItsTimeIsUnchecked(t *testing.T) {
	at := time.Unix(1_700_000_000, 5)
	for _, wait := range []verdictWait{{}, {on: true}, {on: true, max: time.Hour}} {
		for _, unchecked := range []time.Time{{}, at} {
			sc := stepCall{step: &spexv1.TransitionRequest{Id: "a"}, wait: wait, unchecked: unchecked}
			sc.setEventTime(at)
			b, err := sc.encode()
			if err != nil {
				t.Fatal(err)
			}
			got, err := decodeCall(b)
			if err != nil || got.wait != wait || !got.unchecked.Equal(unchecked) {
				t.Errorf("stored %+v, got %+v, %v", sc, got, err)
			}
			// Earlier releases expect the request right after one number.
			_, size := binary.Uvarint(b[1:])
			if err := new(spexv1.TransitionRequest).UnmarshalVT(b[1+size:]); err != nil {
				t.Errorf("an earlier release cannot read %x: %v", b, err)
			}
		}
	}
}
