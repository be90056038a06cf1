package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// outages is an engine that is unreachable at times.
type outages struct {
	client.Engine
	// away refuses requests; deaf applies them and returns no answer.
	away, deaf atomic.Bool
	applied    atomic.Int64
}

var errAway = &client.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "nobody is there"}

func (o *outages) step(do func() (*spexv1.StepResponse, error)) (*spexv1.StepResponse, error) {
	if o.away.Load() {
		return nil, errAway
	}
	resp, err := do()
	if err == nil && !resp.GetDuplicate() {
		o.applied.Add(1)
	}
	if o.deaf.Load() {
		return nil, errAway
	}
	return resp, err
}

func (o *outages) InitInstance(ctx context.Context, r *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	return o.step(func() (*spexv1.StepResponse, error) { return o.Engine.InitInstance(ctx, r) })
}

func (o *outages) Transition(ctx context.Context, r *spexv1.TransitionRequest) (*spexv1.StepResponse, error) {
	return o.step(func() (*spexv1.StepResponse, error) { return o.Engine.Transition(ctx, r) })
}

// Close leaves the engine running for the next manager, as a cluster would.
func (o *outages) Close() error { return nil }

// TestAsyncDirOutlivesOutages: steps wait in their directory while no server answers,
// across restarts and for longer than request ids are remembered. After the outage each
// step is stored once, in order, with the time at which it happened. That includes steps
// that were stored while their answers were lost.
func TestAsyncDirOutlivesOutages(t *testing.T) {
	long.InGate(t)
	for _, tt := range []struct {
		name     string
		outage   time.Duration
		restarts int
		deaf     bool // the first steps are stored, and their answers are lost
		other    bool // another client takes steps during the outage
		chained  bool // each step follows from the one before it
	}{
		{name: "short", outage: time.Minute},
		{name: "short, and the program starts again", outage: time.Minute, restarts: 2},
		{name: "short, answers are lost", outage: time.Minute, restarts: 1, deaf: true},
		{name: "longer than request ids are remembered", outage: settings.DedupeWindow + time.Hour, restarts: 1},
		{name: "longer, answers are lost, without a restart", outage: settings.DedupeWindow + time.Hour, deaf: true},
		{name: "longer, and somebody else steps too", outage: settings.DedupeWindow + time.Hour, restarts: 1, deaf: true, other: true},
		{name: "longer, and the steps are chained", outage: settings.DedupeWindow + time.Hour, restarts: 1, deaf: true, chained: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.outage > settings.DedupeWindow && !tt.other {
				long.OnlyOnce(t) // the retries of a day take seconds
			}
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				afterOtherBubbles()
				ctx := context.Background()
				e, err := newEngine(ctx, Options{JudgeBudget: time.Second, SnapshotBytes: 1 << 20, Now: time.Now, ManagerOptions: client.ManagerOptions{Logger: slog.New(slog.DiscardHandler)}}, memory{})
				if err != nil {
					t.Fatal(err)
				}
				defer e.Close()
				net := &outages{Engine: e}
				manager := func() client.Manager {
					m, err := client.NewManager(net, client.ManagerOptions{
						Async: client.Async{Dir: dir, Workers: 1},
						Handler: func(_ context.Context, e *client.Event) error {
							t.Errorf("the handler got %+v", e)
							return e.Err
						},
					})
					if err != nil {
						t.Fatal(err)
					}
					return m
				}
				m := manager()
				must(m.ApplySpecification(ctx, point("point")))(t)
				const instances, steps = 3, 6
				// i0 exists already, the others begin during the outage.
				must(m.Init(ctx, "point", "i0"))(t)
				net.away.Store(!tt.deaf)
				net.deaf.Store(tt.deaf)
				begun := time.Now()
				var want []time.Time
				calls := ctx
				if tt.chained {
					calls = client.WithChain(ctx)
				}
				for s := range steps {
					want = append(want, time.Now())
					for i := range instances {
						if err := first(calls, s, m, i); err != nil {
							t.Fatal(err)
						}
					}
					if s == steps/2 {
						// From here on, the outcome of what was sent is unknown.
						time.Sleep(2 * time.Second)
						net.away.Store(true)
					}
					time.Sleep(time.Second)
				}
				for range tt.restarts {
					time.Sleep(tt.outage / time.Duration(tt.restarts+1))
					closed(t, m)
					m = manager()
				}
				time.Sleep(tt.outage - time.Since(begun))
				if tt.other {
					for range settings.MinRemembered + 1 { // so many that the engine forgets the earlier request ids
						time.Sleep(time.Millisecond)
						must(e.Transition(ctx, &spexv1.TransitionRequest{Id: "i0", Action: "a", ToState: "s", RequestId: uuid.Must(uuid.NewV7()).String()}))(t)
					}
				}
				stored := net.applied.Load()
				if (stored > 1) != tt.deaf {
					t.Fatalf("%d steps were stored before the end of the outage", stored)
				}
				net.away.Store(false)
				net.deaf.Store(false)
				if err := m.Flush(ctx); err != nil {
					t.Fatal(err)
				}
				for i := range instances {
					checkLate(t, m, i, want, begun)
				}
				closed(t, m)
			})
		})
	}
}

// afterOtherBubbles waits until the time of the newest request id of an earlier bubble has
// passed. The time in request ids never goes back in a process, but the clock of each new
// bubble does.
func afterOtherBubbles() {
	newest := uuid.Must(uuid.NewV7()).Time()
	time.Sleep(time.Until(time.Unix(newest.UnixTime())) + time.Millisecond)
}

// first begins an instance, or takes its next step.
func first(ctx context.Context, s int, m client.Manager, i int) error {
	if s == 0 && i > 0 {
		return m.InitAsync(ctx, "point", fmt.Sprint("i", i))
	}
	return m.TransitionAsync(ctx, fmt.Sprint("i", i), "a", "s")
}

// checkLate checks that the history has each asynchronous step once, with its own event
// time. The other steps have no event time.
func checkLate(t *testing.T, m client.Manager, i int, want []time.Time, begun time.Time) {
	t.Helper()
	var got []time.Time
	for s, err := range m.History(context.Background(), fmt.Sprint("i", i)) {
		if err != nil {
			t.Fatal(err)
		}
		if s.GetEventTime() != nil {
			got = append(got, s.GetEventTime().AsTime())
		}
	}
	if !slices.EqualFunc(got, want, time.Time.Equal) {
		t.Errorf("instance %d has steps of %v, want %v", i, since(begun, got), since(begun, want))
	}
}

func since(begun time.Time, list []time.Time) (out []time.Duration) {
	for _, at := range list {
		out = append(out, at.Sub(begun))
	}
	return out
}

// TestAsyncDirRefused: when a server finally refuses a call, all calls of the instance
// end, including those that wait. The handler of the program that runs at that time
// receives each of them.
func TestAsyncDirRefused(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		e, err := newEngine(ctx, Options{JudgeBudget: time.Second, SnapshotBytes: 1 << 20, Now: time.Now, ManagerOptions: client.ManagerOptions{Logger: slog.New(slog.DiscardHandler)}}, memory{})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		net := &outages{Engine: e}
		net.away.Store(true)
		told := make(chan *client.Event, 10)
		open := func() client.Manager {
			m, err := client.NewManager(net, client.ManagerOptions{
				Async: client.Async{Dir: dir}, Handler: func(_ context.Context, e *client.Event) error { told <- e; return e.Err },
			})
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		m := open()
		must(m.ApplySpecification(ctx, point("point")))(t)
		for _, err := range []error{
			m.TransitionAsync(ctx, "nobody", "a", "s"), m.TransitionAsync(ctx, "nobody", "b", "s"), m.InitAsync(ctx, "point", "somebody"),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		closed(t, m)
		if len(told) > 0 {
			t.Fatalf("the handler got %+v while nobody answered", <-told)
		}
		net.away.Store(false)
		m = open()
		defer closed(t, m)
		if err := m.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		for _, action := range []string{"a", "b"} {
			if e := <-told; e.Action != action || e.ID != "nobody" || !errors.Is(e.Err, client.ErrInstanceNotFound) {
				t.Errorf("the handler got %+v, want %s", e, action)
			}
		}
		if in, err := m.Get(ctx, "somebody"); err != nil || in.GetInstance().GetSeq() != 1 || len(told) > 0 {
			t.Errorf("the other instance is %v, %v", in, err)
		}
	})
}
