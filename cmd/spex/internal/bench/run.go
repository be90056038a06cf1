package bench

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/spec"
)

// system is a cluster under load: Spex or etcd. Its methods are safe for concurrent use.
type system interface {
	// begin creates an instance, or a key.
	begin(ctx context.Context, id string) error
	// step sends one step in a call of its own.
	step(ctx context.Context, id string, t spec.Transition) error
	// batch sends steps in one call. It returns how many the cluster has acknowledged, also when others have failed.
	batch(ctx context.Context, steps []step) (acknowledged int64, err error)
	// remove deletes what begin has created.
	remove(ctx context.Context, id string) error
	// finish deletes what else the run has created.
	finish(ctx context.Context) error
}

// run is one measurement.
type run struct {
	system  system
	flags   flags
	traffic traffic
	// now returns the time since the start of the load.
	now func() time.Duration

	done, errs atomic.Int64
	times      histogram

	// mu guards the field first.
	mu    sync.Mutex
	first error
}

func newRun(s system, f flags, clock func() time.Time) *run {
	if f.workload == workloadOrders {
		o := newOrders(cmp.Or(f.underWay, f.inFlight()))
		if f.eventTimes {
			o.clock, o.lateEvery = clock, f.late
		}
		return &run{system: s, flags: f, traffic: o}
	}
	return &run{system: s, flags: f, traffic: newLoop(f.instances)}
}

// agingBatch is the size of the batches that age orders. etcd takes no more in a transaction.
const agingBatch = 128

// prepare creates what exists before the measurement.
func (r *run) prepare(ctx context.Context) error {
	o, ok := r.traffic.(*orders)
	if !ok {
		return each(ctx, r.flags.concurrency, r.traffic.instances(), r.system.begin)
	}
	if r.flags.underWay == 0 {
		return nil
	}
	for _, round := range o.age() {
		err := each(ctx, min(r.flags.concurrency, 16), slices.Collect(slices.Chunk(round, agingBatch)), func(ctx context.Context, steps []step) error {
			_, err := r.system.batch(ctx, steps)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// each calls the function do for every item, with at most concurrency calls at a time. It returns the first error.
func each[T any](ctx context.Context, concurrency int, items []T, do func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(concurrency, len(items)) {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(items) {
					return
				}
				if err := do(ctx, items[i]); err != nil {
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

// sendCalls keeps --concurrency calls in flight, each with one step or with --batch steps.
func (r *run) sendCalls(ctx context.Context) {
	var callers sync.WaitGroup
	for range r.flags.concurrency {
		callers.Go(func() {
			steps := make([]step, r.flags.batch)
			for r.goesOn(ctx) {
				for i := range steps {
					steps[i] = r.traffic.next()
				}
				started := r.now()
				acknowledged, err := r.call(ctx, steps)
				r.record(ctx, started, acknowledged, err)
				for _, s := range steps {
					r.traffic.answered(s, err == nil)
				}
			}
		})
	}
	callers.Wait()
}

// call sends steps in one call, and returns how many were acknowledged.
func (r *run) call(ctx context.Context, steps []step) (acknowledged int64, err error) {
	switch s := steps[0]; {
	case r.flags.mode == modeBatch:
		return r.system.batch(ctx, steps)
	case s.begins():
		err = r.system.begin(ctx, s.id)
	default:
		err = r.system.step(ctx, s.id, s.Transition)
	}
	if err != nil {
		return 0, err
	}
	return 1, nil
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
