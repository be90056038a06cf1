package logs

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// replayBatch is how many steps of a case share a request: enough to hide the latency of the
	// network, and few enough to repeat after a failure.
	replayBatch = 100
	// maxPending is the largest number of steps whose pending verdict the replay asks for again.
	maxPending = 100_000
	// pendingRounds is how often the replay asks again for pending verdicts at the end, with
	// pendingPause between two rounds.
	pendingRounds = 10
	pendingPause  = 500 * time.Millisecond
	// maxProblems is how many failed cases the replay reports one by one.
	maxProblems = 5
)

// replayer plays the cases of a log. Its counters may be read while it runs.
type replayer struct {
	client      *client.Client
	namespace   string
	spec        string
	concurrency int
	// continues is set if cases go on after the steps of their instances.
	continues  bool
	reading    *logcheck.Reading
	definition *client.Specification
	clock      logClock
	misfits    misfitCount
	findings   replayFindings

	cases, done, events, ok, still, not, errs atomic.Int64
	// These are the sums of the same fields of tally.
	fine, unchecked, unseen, unclear, forbidden atomic.Int64
	// initDeviations counts initialisations that deviate. They do not count as events.
	initDeviations atomic.Int64
	// gone counts the cases whose instances no longer existed when their findings were read.
	gone atomic.Int64
	// adopted counts the cases that began before the log. repeated counts the events that --continue found stored, and shifted
	// the cases that count as stored although all their times are later.
	adopted, repeated, shifted atomic.Int64
	// unjudged counts the cases that the newest rules or timeouts have not reached.
	unjudged int64
	// bare counts the adopted cases without a step.
	bare    atomic.Int64
	doubts  doubtCount
	repeats repeatCount
	// While run is under way, only feed may use values and played, which has the cases of a log that continues others.
	values seenValues
	played map[string]bool
	// fed is set once the whole log has been read. From then on, cases is the total.
	fed atomic.Bool

	pending  pendingSteps
	problems problemList
}

func newReplayer(c *client.Client, namespace, spec string, definition *client.Specification, concurrency int) *replayer {
	r := &replayer{client: c, namespace: namespace, spec: spec, concurrency: concurrency, definition: definition, played: map[string]bool{}}
	for _, rule := range definition.GetRules() {
		r.findings.rules = append(r.findings.rules, &replayRuleJSON{Name: rule.GetName()})
	}
	return r
}

// run plays all cases and asks again for pending verdicts. It returns after all its goroutines have
// ended. A refused case is counted and does not end the run. A log that cannot be read ends the run,
// and so does a cluster that does not answer within the time limit of a request.
func (r *replayer) run(ctx context.Context, cases iter.Seq2[eventlog.Case, error]) error {
	feed := func(ctx context.Context, queue chan<- eventlog.Case) error { return r.feed(ctx, cases, queue) }
	if err := spread(ctx, r.concurrency, feed, r.playCase); err != nil {
		return err
	}
	return r.askAgain(ctx)
}

// spread lets n goroutines work on what feed sends, and waits for them. The first error of work ends the context of both.
func spread[T any](ctx context.Context, n int, feed func(context.Context, chan<- T) error, work func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan T)
	var workers sync.WaitGroup
	for range n {
		workers.Go(func() {
			for item := range queue {
				if err := work(ctx, item); err != nil {
					cancel(err)
				}
			}
		})
	}
	err := feed(ctx, queue)
	close(queue)
	workers.Wait()
	if err != nil {
		return err
	}
	return context.Cause(ctx)
}

// feed hands the cases to the workers, in the order of the log, until ctx ends.
func (r *replayer) feed(ctx context.Context, cases iter.Seq2[eventlog.Case, error], queue chan<- eventlog.Case) error {
	for c, err := range cases {
		if err != nil {
			return err
		}
		if r.values.see(c); r.continues && r.clock.wanted {
			r.played[c.ID] = true
		}
		if err := r.clock.see(c, r.cases.Add(1) == 1); err != nil {
			return err
		}
		r.events.Add(int64(len(c.Events)))
		select {
		case queue <- c:
		case <-ctx.Done():
			r.errs.Add(int64(len(c.Events)))
			return nil
		}
	}
	r.fed.Store(true)
	return nil
}

// askAgain repeats the steps whose verdict is pending. The request ids are the same, so the cluster
// answers with the verdicts and records nothing.
func (r *replayer) askAgain(ctx context.Context) error {
	for round := 0; round < pendingRounds && r.pending.size() > 0; round++ {
		if round > 0 && signal.Sleep(ctx, pendingPause) != nil {
			return context.Cause(ctx)
		}
		steps := r.pending.take()
		for len(steps) > 0 {
			chunk := steps[:min(len(steps), replayBatch)]
			steps = steps[len(chunk):]
			results, err := r.client.TransitionBatch(ctx, chunk)
			if len(results) != len(chunk) {
				r.pending.add(append(chunk, steps...)...)
				return err
			}
			var judged tally
			for i, result := range results {
				if result.GetResponse() == nil {
					// The step stays recorded and pending.
					judged.pending = append(judged.pending, chunk[i])
					continue
				}
				judged.count(result.GetResponse(), chunk[i])
			}
			r.add(&judged)
		}
	}
	return nil
}

// summary returns the counts so far.
func (r *replayer) summary(took time.Duration) ReplayJSON {
	repeats := r.repeats.get().Count
	out := ReplayJSON{
		Cases:                    r.cases.Load(),
		Events:                   r.events.Load() - repeats,
		RepeatedStates:           repeats,
		OK:                       r.ok.Load(),
		DeviationStillEquivalent: r.still.Load(),
		DeviationNotEquivalent:   r.not.Load(),
		Pending:                  r.pending.size(),
		Errors:                   r.errs.Load(),
		Retries:                  int64(r.client.Stats().Retries),
		Seconds:                  cli.Round3(took.Seconds()),
		Timeouts:                 int64(len(r.findings.timeouts.list()) + r.findings.timeouts.hidden()),
		Rules:                    cli.MapSlice(r.findings.rules, func(r *replayRuleJSON) replayRuleJSON { return *r }),
		Conformance: ConformanceCountsJSON{
			OK: r.fine.Load(), Unchecked: r.unchecked.Load(), New: r.unseen.Load(), Unclear: r.unclear.Load(), Forbidden: r.forbidden.Load(),
		},
	}
	c := &out.Conformance
	c.Pending = out.Events - out.Errors - (c.OK + c.Unchecked + c.New + c.Unclear + c.Forbidden)
	if took > 0 {
		out.EventsPerSecond = cli.Round3(float64(out.Events-out.Errors) / took.Seconds())
	}
	return out
}

// progress returns the line that a terminal shows while the replay runs.
func (r *replayer) progress(took time.Duration) string {
	played := r.ok.Load() + r.still.Load() + r.not.Load() + r.pending.size()
	line := fmt.Sprintf("%d instances, %d steps", r.done.Load(), played)
	if total := r.cases.Load(); r.fed.Load() && total > 0 {
		line = fmt.Sprintf("%s %d of %d instances, %d steps", cli.ProgressBar(r.done.Load(), total), r.done.Load(), total, played)
	}
	if s := took.Seconds(); s > 0 {
		line += fmt.Sprintf(", %.0f/s", float64(played)/s)
	}
	if n := r.unseen.Load() + r.unclear.Load() + r.forbidden.Load(); n > 0 {
		line += ", " + cli.Plural(n, "deviation")
	}
	return line
}
