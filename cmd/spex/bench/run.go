package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/spec"
)

// system is a cluster under load: Spex or etcd. Its methods are safe for concurrent use.
type system interface {
	// begin creates an instance, or a key.
	begin(ctx context.Context, id string) error
	// step sends one step in a call of its own.
	step(ctx context.Context, id string, t spec.Transition) error
	// batch sends one call that has the step tick for each id. It returns how many steps the cluster has
	// acknowledged, also when others have failed.
	batch(ctx context.Context, ids []string) (acknowledged int64, err error)
	// remove deletes what begin has created.
	remove(ctx context.Context, id string) error
	// finish deletes what else the run has created.
	finish(ctx context.Context) error
}

// run is one measurement.
type run struct {
	system system
	flags  flags
	ids    []string
	// now returns the time since the start of the load.
	now func() time.Duration

	// sent counts the steps that were sent, and chooses their instances.
	sent       atomic.Int64
	done, errs atomic.Int64
	times      histogram

	// mu guards the field first, and ids while orders are added to it.
	mu    sync.Mutex
	first error
}

func newRun(s system, f flags, runID string) *run {
	if f.workload == workloadOrders {
		return &run{system: s, flags: f}
	}
	r := &run{system: s, flags: f, ids: make([]string, f.instances)}
	for i := range r.ids {
		r.ids[i] = fmt.Sprintf("spex-bench-%s-%d", runID, i)
	}
	return r
}

// each calls the function do for every instance, with at most --concurrency calls at a time. It returns
// the first error.
func (r *run) each(ctx context.Context, do func(ctx context.Context, id string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(r.flags.concurrency, len(r.ids)) {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(r.ids) {
					return
				}
				if err := do(ctx, r.ids[i]); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}

// load sends steps in the way of --mode until the duration of the run has passed, and waits for the
// last answers. It fails only when ctx ends.
func (r *run) load(ctx context.Context) error {
	switch r.flags.mode {
	case modeAsync:
		r.sendAsync(ctx, r.system.(*spex))
	case modeStream:
		r.sendStreams(ctx, r.system.(*spex))
	default:
		r.sendCalls(ctx)
	}
	return ctx.Err()
}

// goesOn reports whether the run sends more steps.
func (r *run) goesOn(ctx context.Context) bool {
	return ctx.Err() == nil && r.now() < r.flags.duration
}

// next returns the instances of the next n steps. The instances take turns, so that concurrent steps
// mostly go to different ones.
func (r *run) next(n int) []string {
	first := int(r.sent.Add(int64(n))) - n
	ids := make([]string, n)
	for i := range ids {
		ids[i] = r.ids[(first+i)%len(r.ids)]
	}
	return ids
}

// sendCalls keeps --concurrency calls in flight, each with one step or with --batch steps.
func (r *run) sendCalls(ctx context.Context) {
	send := r.call
	if r.flags.workload == workloadOrders {
		send = r.order
	}
	var callers sync.WaitGroup
	for range r.flags.concurrency {
		callers.Go(func() {
			for r.goesOn(ctx) {
				send(ctx)
			}
		})
	}
	callers.Wait()
}

// call sends one call and records how long it took.
func (r *run) call(ctx context.Context) {
	ids := r.next(r.flags.batch)
	if r.flags.mode != modeBatch {
		r.timeStep(ctx, func() error { return r.system.step(ctx, ids[0], tick) })
		return
	}
	started := r.now()
	acknowledged, err := r.system.batch(ctx, ids)
	r.record(ctx, started, acknowledged, err)
}

// timeStep records a call with one step, and reports whether it was acknowledged.
func (r *run) timeStep(ctx context.Context, send func() error) bool {
	started := r.now()
	if err := send(); err != nil {
		r.record(ctx, started, 0, err)
		return false
	}
	r.record(ctx, started, 1, nil)
	return true
}

// record counts a call that has just ended.
func (r *run) record(ctx context.Context, started time.Duration, acknowledged int64, err error) {
	r.times.add(r.now()-started, acknowledged)
	r.done.Add(acknowledged)
	if err != nil && ctx.Err() == nil {
		r.fail(err)
	}
}

// fail counts a request that failed.
func (r *run) fail(err error) {
	r.errs.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first == nil {
		r.first = err
	}
}

func (r *run) firstError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first == nil {
		return errors.New("the time was too short")
	}
	return r.first
}
