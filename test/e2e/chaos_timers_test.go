//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// timers has instances that time out and are pruned during faults, and a watch that receives the
// reports (I5, I10).
type timers struct {
	c    *client.Client
	stop context.CancelFunc
	done chan struct{} // closed when the watch has ended

	// stopAdding ends what keepAdding has begun.
	stopAdding func()

	mu sync.Mutex // guards the fields below
	// want has the reports that are due, by kind, instance, incarnation and step, with the shard in which the instance
	// began. moved counts those that came from another shard.
	want     map[string]uint32
	made     int
	moved    int
	seen     map[string]string
	received []timedReport
	err      error
	// quiet counts the latest responses in a row that had no report and named no failed shard.
	quiet int
}

// timedReport is a received report. Its times are those of the log.
type timedReport struct {
	key       string
	shard     uint32
	due, done time.Time
}

const (
	// lateness is how late a report may be while its shard is ready (see readiness): the promised two
	// seconds, and half as much again.
	lateness = 3 * time.Second
	// unwritable is the longest pause between two acknowledged writes of a probe after which the shard
	// still counts as writable.
	unwritable = 500 * time.Millisecond
)

// written returns the longest part of a span in which a shard was writable without a break. acked
// has the times at which writes were acknowledged, in order.
func written(acked []time.Time, from, to time.Time) (longest time.Duration) {
	begin, last := time.Time{}, time.Time{}
	for _, at := range acked {
		if at.Before(from) || at.After(to) {
			continue
		}
		if last.IsZero() || at.Sub(last) > unwritable {
			begin = at
		}
		last = at
		longest = max(longest, at.Sub(begin))
	}
	return longest
}

// TestWritten checks written with invented times.
func TestWritten(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	var acked []time.Time
	for _, span := range [][2]int{{0, 2000}, {4000, 9000}, {9600, 9700}} {
		for ms := span[0]; ms <= span[1]; ms += 100 {
			acked = append(acked, at(ms))
		}
	}
	for _, c := range []struct{ from, to, want int }{{0, 2000, 2000}, {0, 3900, 2000}, {1000, 4500, 1000}, {1500, 9900, 5000}, {5000, 6000, 1000}, {2100, 3900, 0}} {
		if got := written(acked, at(c.from), at(c.to)); got != time.Duration(c.want)*time.Millisecond {
			t.Errorf("%v: %s", c, got)
		}
	}
}

// checkLate checks that each report arrived within lateness after its shard had become ready for it,
// even if leaders changed before (I5).
func (w *timers) checkLate(t *testing.T, p *probes, r *readiness) {
	t.Helper()
	probed := map[uint32]bool{}
	for _, one := range p.list {
		one.mu.Lock()
		for _, a := range one.acked {
			probed[a.shard] = true
		}
		one.mu.Unlock()
	}
	ready := r.result(t)
	w.mu.Lock()
	defer w.mu.Unlock()
	worst, longest := time.Duration(0), time.Duration(0)
	for _, c := range w.received {
		if !probed[c.shard] {
			t.Errorf("%s: no probe wrote to shard %d", c.key, c.shard)
		}
		late := written(ready[c.shard], c.due, c.done)
		longest = max(longest, c.done.Sub(c.due))
		if worst = max(worst, late); late > lateness {
			t.Errorf("%s was due at %s and came %s later; shard %d was writable and reached the catalog for %s of that without a break",
				c.key, c.due.Format(time.StampMilli), c.done.Sub(c.due), c.shard, late)
		}
	}
	t.Logf("%d timeouts and prunes: at most %s late, and at most %s of that with a ready shard", len(w.received),
		longest.Round(time.Millisecond), worst.Round(time.Millisecond))
}

// quietBeats is how many responses without a report prove that no report is left. The timers run
// every second, and so does the heartbeat of the watch.
const quietBeats = 3

func startTimers(a *arena) *timers {
	a.t.Helper()
	applyText(a.t, a.servers, timed)
	ctx, stop := context.WithCancel(context.Background())
	w := &timers{c: a.connect(a.nodes...), stop: stop, done: make(chan struct{}), want: map[string]uint32{}, stopAdding: func() {}, seen: map[string]string{}}
	a.t.Cleanup(w.end)
	go func() {
		defer close(w.done)
		for r, err := range w.c.Watch(ctx, client.WatchOptions{Specs: []string{"timed"}, Oldest: true, Heartbeat: time.Second, OnProgress: w.progress, Kinds: []typesv1.ReportKind{
			typesv1.ReportKind_REPORT_KIND_TIMEOUT, typesv1.ReportKind_REPORT_KIND_PRUNED,
		}}) {
			w.noteReport(ctx, r, err)
		}
	}()
	return w
}

// progress counts the responses without reports.
func (w *timers) progress(p client.WatchProgress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.quiet++; p.Reports > 0 || len(p.Failures) > 0 {
		w.quiet = 0
	}
}

// noteReport records a report. If a report is repeated, it must have the same id.
func (w *timers) noteReport(ctx context.Context, r client.Report, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		if ctx.Err() == nil {
			w.err = errors.Join(w.err, err)
		}
		return
	}
	key, id := reportKey(r), fmt.Sprint(r.GetShard(), "/", r.GetId())
	if first, again := w.seen[key]; again && first != id {
		w.err = errors.Join(w.err, fmt.Errorf("%s was reported as %s and as %s", key, first, id))
	}
	if rest, pruned := strings.CutPrefix(key, "PRUNED"); pruned && w.seen["TIMEOUT"+rest] == "" {
		w.err = errors.Join(w.err, fmt.Errorf("%s was reported before its timeout", key))
	}
	if began := w.want[key]; began != 0 && began != r.GetShard() {
		w.moved++
	}
	w.seen[key] = id
	w.received = append(w.received, timedReport{key, r.GetShard(), r.GetDeadline().AsTime(), r.GetTime().AsTime()})
	if r.GetTime().AsTime().Before(r.GetDeadline().AsTime()) {
		w.err = errors.Join(w.err, fmt.Errorf("%s at %v, before its deadline %v", key, r.GetTime().AsTime(), r.GetDeadline().AsTime()))
	}
}

// add begins n instances that take no step. Each must time out once, and then be pruned.
func (w *timers) add(t *testing.T, n int) {
	t.Helper()
	for range n {
		if err := w.addOne(); err != nil {
			t.Fatal(err)
		}
	}
}

func (w *timers) addOne() error {
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	w.mu.Lock()
	w.made++
	id := fmt.Sprintf("timed-%d", w.made)
	w.mu.Unlock()
	resp, err := w.c.Init(ctx, "timed", id)
	if err != nil {
		return fmt.Errorf("init %s: %w", id, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, kind := range []string{"TIMEOUT", "PRUNED"} {
		w.want[fmt.Sprintf("%s %s#%d/1", kind, id, resp.GetIncarnation())] = resp.GetShard()
	}
	return nil
}

// keepAdding begins such instances until stopAdding is called, so that deadlines are pending at any moment.
func (w *timers) keepAdding() {
	ctx, stop := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for ; ctx.Err() == nil; wait(40 * time.Millisecond) {
			if err := w.addOne(); err != nil {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.err = errors.Join(w.err, err)
				return
			}
		}
	})
	w.stopAdding = func() { stop(); work.Wait() }
}

// awaitMoved reports whether a deadline passes in another shard than it was set in, within some seconds.
func (w *timers) awaitMoved() bool {
	for range 100 {
		w.mu.Lock()
		moved := w.moved
		w.mu.Unlock()
		if moved > 0 {
			return true
		}
		wait(100 * time.Millisecond)
	}
	return false
}

// check waits until all due reports have arrived and the watch is quiet. Any other report is an
// error.
func (w *timers) check(t *testing.T) {
	t.Helper()
	deadline := time.Now().Add(recovery)
	complete := false
	for {
		w.mu.Lock()
		missing := ""
		for key := range w.want {
			if w.seen[key] == "" {
				missing = key
			}
		}
		if missing == "" && !complete {
			// Wait for a quiet watch from now on, since wrong or repeated reports may follow soon.
			complete, w.quiet = true, 0
		}
		quiet, odd := w.quiet >= quietBeats, w.err
		for key := range w.seen {
			if w.want[key] == 0 {
				odd = errors.Join(odd, fmt.Errorf("%s was reported and is not due", key))
			}
		}
		w.mu.Unlock()
		if odd != nil {
			t.Error(odd)
			return
		}
		if complete && quiet {
			t.Logf("%d timeouts and prunes were due, and reported once each", len(w.want))
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("the report %q is missing, or the watch does not become quiet", missing)
			return
		}
		wait(20 * time.Millisecond)
	}
}

// end ends the watch. It may be called twice.
func (w *timers) end() {
	w.stopAdding()
	w.stop()
	<-w.done
}
