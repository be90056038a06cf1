//go:build e2e

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
)

var (
	failovers = flag.Int("failovers", 0, "rounds of TestFailoverTime and of its comparison with etcd; 0: a few, with bounds for a busy machine")
	fullLoad  = flag.Duration("full-load", 0, "how long TestNoLeaderChangeUnderLoad loads the cluster; 0: briefly")
)

// probeEvery is the interval at which a probe sends further writes while it has no answer.
const probeEvery = 20 * time.Millisecond

// ackProbe measures when a target first acknowledges a write.
type ackProbe struct {
	name string
	// write sends one write. Several calls run concurrently.
	write func(ctx context.Context) error
}

// firstAcks starts all probes at once. It returns for each probe how long after "begin" the first
// write was acknowledged. A probe starts a new write every probeEvery, since an older one may hang.
func firstAcks(t *testing.T, begin time.Time, probes []ackProbe, patience time.Duration) []time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	took := make([]time.Duration, len(probes))
	var all sync.WaitGroup
	for i, p := range probes {
		all.Go(func() {
			took[i] = firstAck(ctx, begin, p)
		})
	}
	all.Wait()
	for i, d := range took {
		if d == 0 {
			t.Fatalf("no write to %s was acknowledged in %s", probes[i].name, patience)
		}
	}
	return took
}

// firstAck is firstAcks for one probe. It returns 0 if no write is acknowledged before ctx ends.
func firstAck(ctx context.Context, begin time.Time, p ackProbe) time.Duration {
	ctx, cancel := context.WithCancel(ctx)
	var first atomic.Int64
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	ticker := time.NewTicker(probeEvery)
	defer ticker.Stop()
	acked := make(chan struct{}, 1)
	for {
		attempts.Go(func() {
			if p.write(ctx) == nil && first.CompareAndSwap(0, int64(time.Since(begin))) {
				acked <- struct{}{}
			}
		})
		select {
		case <-acked:
			return time.Duration(first.Load())
		case <-ctx.Done():
			return 0
		case <-ticker.C:
		}
	}
}

// times are measurements with common statistics.
type times []time.Duration

func (d times) at(q float64) time.Duration { return drill.Quantile(d, q) }

func (d times) String() string {
	round := func(q float64) time.Duration { return d.at(q).Round(time.Millisecond) }
	return fmt.Sprintf("median %s, 90%% %s, worst %s (%d rounds)", round(0.5), round(0.9), round(1), len(d))
}

// shardProbes begins an instance on every shard, and returns a probe for each.
func (s *servers) shardProbes(c *client.Client) []ackProbe {
	s.t.Helper()
	want := len(s.status().Shards)
	byShard := map[uint32]string{}
	for i := 0; len(byShard) < want; i++ {
		if i > 1000*want {
			s.t.Fatalf("%d instances met only %d of %d shards", i, len(byShard), want)
		}
		id := fmt.Sprintf("probe-%d", i)
		resp, err := c.Init(context.Background(), "pingpong", id)
		if err != nil {
			s.t.Fatal(err)
		}
		byShard[resp.GetShard()] = id
	}
	var probes []ackProbe
	for shard, id := range byShard {
		probes = append(probes, ackProbe{name: fmt.Sprintf("shard %d", shard), write: func(ctx context.Context) error {
			_, err := c.Transition(ctx, id, "ping", "right")
			var deviation *client.DeviationError
			if errors.As(err, &deviation) {
				return nil // the step is stored, whatever its verdict
			}
			return err
		}})
	}
	return probes
}

// TestFailoverTime kills the node that leads most shards, and measures the time until every shard
// has acknowledged a write that began after the kill. With -failovers it checks the promised
// bounds, and compares them with etcd if that is installed. Without the flag, the bounds allow for
// a busy machine.
func TestFailoverTime(t *testing.T) {
	n := shortOr(1, 3)
	if *failovers > 0 {
		n = *failovers
	}
	ours := spexFailovers(t, n, func(s *servers, nd *node) { s.kill(nd) })
	t.Logf("spex: first acknowledged write on every shard after SIGKILL: %s", ours)
	if *failovers == 0 {
		if ours.at(1) > 10*time.Second {
			t.Errorf("a failover took %s", ours.at(1))
		}
		return
	}
	if ours.at(0.5) > time.Second || ours.at(1) > 3*time.Second {
		t.Errorf("the failover is slower than promised: %s; want a median of at most 1s, and at most 3s in each round", ours)
	}
	path := etcdBinary()
	if path == "" {
		t.Log("NOT TESTED: the comparison with etcd, which is not installed (Debian package etcd-server)")
		return
	}
	theirs := etcdFailovers(t, path, n)
	t.Logf("etcd: first acknowledged write after SIGKILL of the leader: %s", theirs)
	if ours.at(0.5) > theirs.at(0.5) || ours.at(1) > theirs.at(1) {
		t.Errorf("etcd is faster: %s against %s", theirs, ours)
	}
}

// spexFailovers measures n failovers of a cluster of three servers.
func spexFailovers(t *testing.T, n int, fault func(*servers, *node)) times {
	s := startServers(t, 3)
	applyText(t, s, pingPong)
	c := s.dial()
	probes := s.shardProbes(c)
	var worst times
	for round := range n {
		s.awaitLed(30 * time.Second)
		nd := s.busiest()
		begin := time.Now()
		fault(s, nd)
		took := firstAcks(t, begin, probes, 30*time.Second)
		worst = append(worst, slices.Max(took))
		t.Logf("round %d: %s killed, shards %s, last %s", round, nd.name, times(took), slices.Max(took).Round(time.Millisecond))
		s.start(nd)
		s.awaitReady(nd, 60*time.Second)
		s.awaitAgreement(60 * time.Second)
	}
	return worst
}

// awaitLed waits until every group has a leader.
func (s *servers) awaitLed(patience time.Duration) {
	s.t.Helper()
	deadline := time.Now().Add(patience)
	for {
		st := s.status()
		i := slices.IndexFunc(append(st.Shards, st.Catalog), func(sh shardStatus) bool { return sh.Leader == "" })
		if i < 0 {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("a group has no leader after %s: %+v", patience, append(st.Shards, st.Catalog)[i])
		}
		wait(50 * time.Millisecond)
	}
}

// terms lists the leader and the term of every group. Every election increases the term.
func (s *servers) terms() string {
	st := s.status()
	var b strings.Builder
	for _, sh := range append(st.Shards, st.Catalog) {
		fmt.Fprintf(&b, "%d:%s/%d ", sh.ID, sh.Leader, sh.Term)
	}
	return b.String()
}

// TestNoLeaderChangeUnderLoad: every group keeps its leader while a benchmark loads the cluster as
// much as possible. -full-load sets the duration.
func TestNoLeaderChangeUnderLoad(t *testing.T) {
	d := shortOr(5*time.Second, 10*time.Second)
	if *fullLoad > 0 {
		d = *fullLoad
	}
	s := startServers(t, 3)
	s.awaitLed(30 * time.Second)
	before := s.terms()
	load, _ := os.ReadFile("/proc/loadavg")
	out := s.spex("bench", "--duration", d.String(), "--concurrency", "256", "--instances", "512")
	after, _ := os.ReadFile("/proc/loadavg")
	t.Logf("load average before %s, after %s\n%s", strings.TrimSpace(string(load)), strings.TrimSpace(string(after)), out)
	if now := s.terms(); now != before {
		t.Errorf("leaders changed under load:\nbefore %s\nafter  %s", before, now)
	}
}

// TestStopUnderLoad stops nodes with SIGTERM, one after the other, while a client writes to every
// shard. No call fails, and no shard pauses for long.
func TestStopUnderLoad(t *testing.T) {
	n, bound := shortOr(1, 3), 2*time.Second
	if *failovers > 0 {
		n, bound = *failovers, 200*time.Millisecond
	}
	s := startServers(t, 3)
	applyText(t, s, pingPong)
	c := s.dial()
	probes := s.shardProbes(c)
	var pauses, undisturbed times
	for round := range n {
		s.awaitLed(30 * time.Second)
		nd := s.busiest()
		undisturbed = append(undisturbed, quietPause(t, probes, 1500*time.Millisecond))
		ctx, stop := context.WithCancel(context.Background())
		load := make([]pacedWriter, len(probes))
		var writers sync.WaitGroup
		for i, p := range probes {
			writers.Go(func() { load[i].run(ctx, p) })
		}
		wait(300 * time.Millisecond)
		begin := time.Now()
		if code := s.terminate(nd, 10*time.Second); code != 0 {
			t.Errorf("%s: exit status %d after SIGTERM", nd.name, code)
		}
		stopped := time.Since(begin)
		wait(500 * time.Millisecond)
		stop()
		writers.Wait()
		writes, worst := 0, time.Duration(0)
		for i := range load {
			writes, worst = writes+load[i].writes, max(worst, load[i].pause)
			if err := load[i].err; err != nil {
				t.Errorf("round %d: a write to %s failed: %v", round, probes[i].name, err)
			}
		}
		pauses = append(pauses, worst)
		t.Logf("round %d: %s stopped in %s; %d writes, worst pause %s", round, nd.name, stopped.Round(time.Millisecond), writes, worst.Round(time.Millisecond))
		s.start(nd)
		s.awaitReady(nd, 60*time.Second)
	}
	t.Logf("worst pause of a shard at SIGTERM: %s", pauses)
	t.Logf("worst pause without SIGTERM, caused by this machine: %s", undisturbed)
	if pauses.at(1) > bound {
		t.Errorf("a shard paused for %s, want at most %s", pauses.at(1), bound)
	}
}

// quietPause returns the worst pause between writes while no node stops.
func quietPause(t *testing.T, probes []ackProbe, d time.Duration) time.Duration {
	t.Helper()
	ctx, stop := context.WithTimeout(context.Background(), d)
	defer stop()
	load := make([]pacedWriter, len(probes))
	var writers sync.WaitGroup
	for i, p := range probes {
		writers.Go(func() { load[i].run(ctx, p) })
	}
	writers.Wait()
	worst := time.Duration(0)
	for i := range load {
		if load[i].err != nil {
			t.Fatalf("a write to %s failed: %v", probes[i].name, load[i].err)
		}
		worst = max(worst, load[i].pause)
	}
	return worst
}

// pacedWriter writes to one target again and again.
type pacedWriter struct {
	writes int
	// pause is the longest time between two acknowledgements.
	pause time.Duration
	err   error
}

// run writes until ctx ends, and waits for the answer to the last write.
func (w *pacedWriter) run(ctx context.Context, p ackProbe) {
	last := time.Now()
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
		err := p.write(call)
		cancel()
		if err != nil {
			w.err = err
			return
		}
		now := time.Now()
		w.writes, w.pause, last = w.writes+1, max(w.pause, now.Sub(last)), now
		wait(5 * time.Millisecond)
	}
}
