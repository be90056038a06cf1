package models

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// maxComputing bounds how many judgements against one specification are computed
	// concurrently: a specification with hard models must not take all processors.
	maxComputing = 2
	// quickVerdict is how long a shard waits for one judgement before it goes on
	// with the next step; nearly all take microseconds.
	quickVerdict = 20 * time.Millisecond
)

// Judge computes verdicts outside of the replicated machines. A verdict depends only on
// the versions that its case names, so every leader computes the same one. Each judgement
// runs on its own goroutine: some take seconds, and nothing else may wait for them. A
// Judge is safe for concurrent use.
type Judge struct {
	before func(fsm.Case) // test-only, may be nil
	log    *slog.Logger
	// tasks counts the running computations; it grows only while closed is false.
	tasks sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	closed bool
	// caches keep judgements, and the specifications, models and pending deviations that they are computed from. There is
	// one for each revision of a restore: after a restore, the same versions may name other models.
	caches map[uint64]*judgeCache
	// computing has the running computations by their keys.
	computing map[any]*computation
	// load counts the running computations of each specification. turns has, by
	// specification, the loops to wake when one of these computations ends.
	load  map[machine.SpecKey]int
	turns map[machine.SpecKey]map[signal.Wake]struct{}
}

// computation is one running computation. done is closed when it has ended.
type computation struct {
	done chan struct{}
}

// pendingKey names a version of the pending set of a shard. Each shard has its own pending
// set.
type pendingKey struct {
	shard   uint32
	version uint64
	// accepted is Case.Accepted.
	accepted int
}

type verdictKey struct {
	api.ModelKey
	pendingKey
	transition model.Transition
}

// NewJudge returns a judge that must be closed. before runs ahead of each judgement of a step; it is for tests, and may be nil.
func NewJudge(before func(fsm.Case), log *slog.Logger) *Judge {
	return &Judge{
		before: before, log: log, caches: map[uint64]*judgeCache{},
		computing: map[any]*computation{}, load: map[machine.SpecKey]int{}, turns: map[machine.SpecKey]map[signal.Wake]struct{}{},
	}
}

type judgeCache = model.Cache[api.ModelKey, pendingKey]

// cacheAfter returns the cache for a machine with this newest restore, which may be nil.
func (j *Judge) cacheAfter(r *statev1.Restore) *judgeCache {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.caches[r.GetRevision()] == nil {
		j.caches[r.GetRevision()] = model.NewCache[api.ModelKey, pendingKey](model.CacheLimits{})
	}
	return j.caches[r.GetRevision()]
}

// Judge returns the command that records the verdict about a case of a shard. It returns
// nil if the verdict is not known yet, because it is being computed or must wait for other
// computations. In this case, the caller should repeat the call when its signal, the
// parameter again, is set.
func (j *Judge) Judge(shard uint32, machine *fsm.Shard, c fsm.Case, again signal.Wake) (*statev1.Command, error) {
	vk := verdictKey{api.ModelKey{Spec: c.Spec, Version: c.ModelVersion}, pendingKey{shard, c.PendingVersion, c.Accepted}, c.Transition}
	res, known, err := j.compute(vk, machine, c, again)
	if err != nil || !known {
		return nil, err
	}
	cmd := api.RecordVerdict(c, res)
	cmd.Principal = "spex/judge"
	return cmd, nil
}

// compute looks up a judgement. If there is none, it starts to compute the judgement and
// waits up to quickVerdict for the result.
func (j *Judge) compute(vk verdictKey, machine *fsm.Shard, c fsm.Case, again signal.Wake) (res model.Judgement, known bool, err error) {
	cache := j.cacheAfter(machine.Restored())
	look := func() (model.Judgement, bool) { return cache.Judgement(vk.ModelKey, vk.pendingKey, vk.transition) }
	if res, known = look(); known {
		return res, true, nil
	}
	j.mu.Lock()
	if j.computing[vk] != nil || j.load[c.Spec] >= maxComputing {
		j.turnLocked(c.Spec, again)
		j.mu.Unlock()
		return res, false, nil
	}
	j.mu.Unlock()
	var failure error // owned by the computation until done is closed
	done := j.startComputation(vk, c.Spec, func() {
		if j.before != nil {
			j.before(c)
		}
		_, failure = cache.Judge(vk.ModelKey, vk.pendingKey, vk.transition, func() (model.Versions, error) { return api.Evidence(machine, c) })
	})
	if waitFor(done, quickVerdict) {
		res, known = look()
		return res, known, failure
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if res, known = look(); !known {
		j.turnLocked(c.Spec, again)
	}
	return res, known, nil
}

func waitFor(done <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// turnLocked registers the signal of a loop, the parameter again, to be set when a
// computation for the specification ends. The caller holds j.mu.
func (j *Judge) turnLocked(key machine.SpecKey, again signal.Wake) {
	if again == nil {
		return
	}
	if j.turns[key] == nil {
		j.turns[key] = map[signal.Wake]struct{}{}
	}
	j.turns[key][again] = struct{}{}
}

// Compute runs f on its own goroutine, unless a computation with the same key is running, and waits until the
// computation has ended, even by a panic. If ctx ends first, Compute returns its error, and the computation continues.
func (j *Judge) Compute(ctx context.Context, key any, about machine.SpecKey, f func()) error {
	select {
	case <-j.startComputation(key, about, f):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startComputation runs f on its own goroutine, unless a computation with the same key is
// running. The returned channel is closed when the computation ends. After Close,
// startComputation starts nothing, and the channel is never closed.
func (j *Judge) startComputation(key any, load machine.SpecKey, f func()) <-chan struct{} {
	j.mu.Lock()
	defer j.mu.Unlock()
	if c := j.computing[key]; c != nil {
		return c.done
	}
	c := &computation{done: make(chan struct{})}
	if j.closed {
		return c.done
	}
	j.computing[key] = c
	j.load[load]++
	j.tasks.Go(func() {
		defer j.endComputation(key, load, c)
		// A specification that makes the checker panic must not take down this node, and
		// after it the next leader.
		defer panics.Recover(func(p *panics.Panic) { p.Log(j.log, "method", "judging a step", "spec", load.Name) })
		f()
	})
	return c.done
}

func (j *Judge) endComputation(key any, load machine.SpecKey, c *computation) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.computing, key)
	if j.load[load]--; j.load[load] == 0 {
		delete(j.load, load)
	}
	close(c.done)
	for w := range j.turns[load] {
		w.Set()
	}
	delete(j.turns, load)
}

// Close prevents new computations, and waits for the running ones until ctx ends. A running
// computation cannot be interrupted.
func (j *Judge) Close(ctx context.Context) error {
	j.mu.Lock()
	j.closed = true
	j.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		j.tasks.Wait()
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("a verdict is still being computed: %w", ctx.Err())
	}
}
