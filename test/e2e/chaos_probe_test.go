//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
)

// probePace is the pause between two writes of a probe.
const probePace = 15 * time.Millisecond

// probe writes to one shard, one step after the other, and records when each step was acknowledged.
type probe struct {
	// shard is the shard in which the instance began. A split may move it.
	shard uint32
	id    string
	c     *client.Client

	mu    sync.Mutex // guards the fields below
	acked []ack
	err   error
}

// ack is one acknowledged write.
type ack struct {
	sent, done time.Time
	seq        uint64
	shard      uint32
}

// probes has a probe for every shard.
type probes struct {
	list []*probe
	// nodes is the number of nodes at the start.
	nodes int
	// start begins an instance, and a probe for it unless its shard is among those given. It returns that shard.
	start func(covered map[uint32]bool) uint32
	// added, if it is set, is called with each new probe.
	added func(*probe)
	t     *testing.T
	// ctx ends by stop.
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup
}

func startProbes(a *arena, spec string, shards int) *probes {
	a.t.Helper()
	return a.startProbes(spec, shards)
}

// startProbes begins an instance in every shard, and starts a probe for each.
func (s *servers) startProbes(spec string, shards int) *probes {
	s.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	p := &probes{nodes: len(s.nodes), t: s.t, ctx: ctx, stop: stop}
	s.t.Cleanup(p.end)
	admin, begun := s.connect(s.nodes...), 0
	p.start = func(covered map[uint32]bool) uint32 {
		setup, cancel := context.WithTimeout(ctx, 60*time.Second)
		defer cancel()
		id := fmt.Sprintf("%s-%d", spec, begun)
		begun++
		resp, err := admin.Init(setup, spec, id)
		if err != nil {
			s.t.Fatalf("init of a probe: %v", err)
		}
		if !covered[resp.GetShard()] {
			one := &probe{shard: resp.GetShard(), id: id, c: s.connect(s.nodes...)}
			p.list = append(p.list, one)
			p.work.Go(func() { one.run(ctx) })
			if p.added != nil {
				p.added(one)
			}
		}
		return resp.GetShard()
	}
	p.cover(shards)
	return p
}

// cover waits until each of this many shards has a probe, also if they have yet to be split off.
func (p *probes) cover(shards int) {
	p.t.Helper()
	for deadline := time.Now().Add(2 * recovery); ; {
		covered := map[uint32]bool{}
		for _, one := range p.list {
			covered[one.present()] = true
		}
		if len(covered) >= shards {
			return
		}
		if time.Now().After(deadline) {
			p.t.Fatalf("only the shards %v of %d have a probe", covered, shards)
		}
		if covered[p.start(covered)] {
			wait(probePace)
		}
	}
}

// present returns the shard that acknowledged the last write.
func (p *probe) present() uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.acked) == 0 {
		return p.shard
	}
	return p.acked[len(p.acked)-1].shard
}

// end stops the probes and waits for them. It may be called twice.
func (p *probes) end() {
	p.stop()
	p.work.Wait()
}

// run writes until ctx ends. It repeats a failed write with the same request id, so that the probe
// always knows the state of its instance.
func (p *probe) run(ctx context.Context) {
	seq, request := uint64(1), ""
	for ctx.Err() == nil {
		sent := time.Now()
		if request == "" {
			request = uuid.Must(uuid.NewV7()).String()
		}
		// The write outlives ctx, so that the probe gets an answer to every write.
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
		resp, err := p.c.Transition(call, p.id, "a", fmt.Sprintf("s%d", (seq+1)%2), client.WithRequestID(request), client.WithExpectedSeq(seq+1))
		cancel()
		var deviation *client.DeviationError
		var failed *client.Error
		switch {
		case errors.As(err, &deviation):
			resp, err = deviation.Response, nil
		case errors.As(err, &failed) && (failed.Temporary() || errors.Is(err, context.DeadlineExceeded)):
			continue
		case errors.Is(err, client.ErrDiskSpace):
			// The cluster refuses writes at once until there is room.
			wait(probePace)
			continue
		}
		p.mu.Lock()
		if err == nil && resp.GetSeq() != seq+1 {
			err = fmt.Errorf("got seq %d, want %d", resp.GetSeq(), seq+1)
		}
		if err != nil {
			p.err = fmt.Errorf("%s in shard %d, seq %d: %w", p.id, p.shard, seq+1, err)
			p.mu.Unlock()
			return
		}
		seq, request = seq+1, ""
		p.acked = append(p.acked, ack{sent, time.Now(), seq, resp.GetShard()})
		p.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(probePace):
		}
	}
}

// since returns when the first write that began after a moment was acknowledged, and whether there
// is one.
func (p *probe) since(moment time.Time) (done time.Time, ok bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i, _ := slices.BinarySearchFunc(p.acked, moment, func(a ack, m time.Time) int { return a.sent.Compare(m) })
	if i < len(p.acked) {
		return p.acked[i].done, true, p.err
	}
	return time.Time{}, false, p.err
}

// await waits until every shard has acknowledged a write that began after the moment. It returns
// how long the slowest shard took.
func (p *probes) await(t *testing.T, moment time.Time, patience time.Duration, why string) time.Duration {
	t.Helper()
	deadline := time.Now().Add(patience)
	longest := time.Duration(0)
	for _, one := range p.list {
		for {
			done, ok, err := one.since(moment)
			if err != nil {
				t.Fatal(err)
			}
			if ok {
				longest = max(longest, done.Sub(moment))
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: shard %d has acknowledged no write for %s", why, one.shard, time.Since(moment).Round(time.Millisecond))
			}
			wait(5 * time.Millisecond)
		}
	}
	return longest
}

// checkNoWrites checks that no shard has acknowledged a write that began after the moment.
func (p *probes) checkNoWrites(t *testing.T, moment time.Time, why string) {
	t.Helper()
	for _, one := range p.list {
		if done, ok, _ := one.since(moment); ok {
			t.Errorf("%s: shard %d acknowledged a write %s after it lost its quorum", why, one.shard, done.Sub(moment).Round(time.Millisecond))
		}
	}
}

// longestGap returns the longest time in which a shard acknowledged no write, and that shard. The
// time may begin with the last write before the span, and ends with the span at the latest.
func (p *probes) longestGap(from, to time.Time) (gap time.Duration, shard uint32) {
	for _, one := range p.list {
		one.mu.Lock()
		var acks []time.Duration
		for _, a := range one.acked {
			acks = append(acks, a.done.Sub(from))
		}
		one.mu.Unlock()
		if d, _ := drill.LongestGap(acks, 0, to.Sub(from), to.Sub(from)); d > gap {
			gap, shard = d, one.shard
		}
	}
	return max(0, gap-probePace), shard
}

// check compares the answers that the probes got with the instances in the cluster, and returns the
// number of acknowledged writes.
func (p *probes) check(ctx context.Context, t *testing.T) (acked int) {
	t.Helper()
	for _, one := range p.list {
		seq := uint64(0)
		last := one.acked[len(one.acked)-1].seq
		info, err := one.c.Get(ctx, one.id)
		if err != nil {
			t.Fatalf("%s: %v", one.id, err)
		}
		if info.GetInstance().GetSeq() < last || info.GetInstance().GetSeq() > last+1 {
			t.Errorf("%s is at seq %d, but the last acknowledged seq is %d", one.id, info.GetInstance().GetSeq(), last)
		}
		for step, err := range one.c.History(ctx, one.id) {
			if err != nil {
				t.Fatalf("%s: history: %v", one.id, err)
			}
			if seq != 0 && step.GetSeq() != seq+1 {
				t.Errorf("%s: seq %d after %d", one.id, step.GetSeq(), seq)
			}
			if seq = step.GetSeq(); seq > 1 && step.GetState() != fmt.Sprintf("s%d", seq%2) {
				t.Errorf("%s: seq %d holds %v", one.id, seq, step)
			}
		}
		acked += len(one.acked)
	}
	return acked
}
