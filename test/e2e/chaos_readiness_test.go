//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// readinessPace is the pause between two requests that ask whether a shard is ready.
const readinessPace = 100 * time.Millisecond

// readiness records when each shard was ready to report timeouts: it accepted writes, and its leader could read the catalog,
// which has the watermarks. Behind a firewall, or while the catalog elects a leader, a shard may only accept writes.
type readiness struct {
	mu sync.Mutex // guards the fields below
	// times has the times of the responses, by shard.
	times map[uint32][]time.Time
	// err is the latest error of a request.
	err error
}

// watchReadiness asks the shard of each probe, also of later probes, until the probes end.
func watchReadiness(a *arena, p *probes) *readiness {
	r := &readiness{times: map[uint32][]time.Time{}}
	p.added = func(one *probe) {
		c := a.connect(a.nodes...)
		p.work.Go(func() {
			for ; p.ctx.Err() == nil; wait(readinessPace) {
				r.ask(p.ctx, c, one.id)
			}
		})
	}
	for _, one := range p.list {
		p.added(one)
	}
	return r
}

// ask sends a write that changes nothing: a snapshot of a known instance. It names an index that no replica of the catalog has,
// so the shard's leader first reads the catalog.
func (r *readiness) ask(ctx context.Context, c *client.Client, id string) {
	request := &spexv1.TransitionRequest{Id: id, Spec: "probe", ToState: "s1", Snapshot: true, MinCatalogIndex: math.MaxUint64}
	results, err := c.TransitionBatch(ctx, []*spexv1.TransitionRequest{request})
	if err == nil && results[0].GetError() != nil {
		err = errors.New(results[0].GetError().GetMessage())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		if ctx.Err() == nil {
			r.err = err
		}
		return
	}
	shard := results[0].GetResponse().GetShard()
	r.times[shard] = append(r.times[shard], time.Now())
}

// enoughReady is how often a shard must have been ready before one of its reports can count as late.
const enoughReady = int(lateness / readinessPace)

// awaitEnough lets a short round go on until its reports can count as late.
func (r *readiness) awaitEnough() {
	enough := func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.times[1]) >= enoughReady
	}
	for deadline := time.Now().Add(recovery); !enough() && time.Now().Before(deadline); {
		wait(readinessPace)
	}
}

// result returns the times at which each shard was ready, in order. The probes must have ended.
func (r *readiness) result(t *testing.T) map[uint32][]time.Time {
	t.Helper()
	if n := len(r.times[1]); n < enoughReady {
		t.Errorf("shard 1 was ready only %d times, so no report could count as late; the last error: %v", n, r.err)
	}
	return r.times
}
