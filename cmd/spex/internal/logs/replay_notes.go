package logs

import (
	"maps"
	"slices"
	"sync"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
)

// doubtCount counts the cases whose result depends on how the log is read, which the cluster cannot know. It is safe for concurrent use.
type doubtCount struct {
	mu    sync.Mutex // guards the fields below
	judge *logcheck.Judge
	// tied counts the cases with a deviation that depends on the order of equal times.
	tied int64
	// rivalled counts the cases that another column would change, by the sentence that names it.
	rivalled map[string]int64
}

// add looks at a case that was recorded.
func (d *doubtCount) add(c *caseRun) (err error) {
	isTied := func(e eventlog.Event) bool { return e.Tied }
	mayBeTied := c.tally.forbidden > 0 && c.After == 1 && slices.ContainsFunc(c.Events, isTied)
	if !mayBeTied && len(c.Rivals) == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.judge == nil {
		d.rivalled = map[string]int64{}
		if d.judge, err = logcheck.NewJudge(c.replayer.reading); err != nil {
			return err
		}
	}
	res := d.judge.Check(c.Case, c.replayer.clock.end)
	if mayBeTied && res.Tied() {
		d.tied++
	}
	for _, f := range res.Findings {
		if f.Kind == logcheck.Rivalled {
			d.rivalled[f.Reason]++
		}
	}
	return nil
}

// repeatCount adds up the rows that repeat a state. It is safe for concurrent use.
type repeatCount struct {
	mu  sync.Mutex // guards sum
	sum logcheck.Repeats
}

func (c *repeatCount) add(r logcheck.Repeats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.Add(r)
}

func (c *repeatCount) get() logcheck.Repeats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

// noteReading says how the log was read, unless that is what the flags say. Call it after the run.
func (r *replayer) noteReading(a *cli.App, log *eventlog.Log) {
	if r.reading.Decided() {
		a.Notef("reading %s, as that fits %s", r.reading, r.spec)
	}
	if note := r.reading.Note(); note != "" {
		a.Notef("%s", note)
	}
	noteTies(a, r.doubts.tied, log)
	for _, why := range slices.Sorted(maps.Keys(r.doubts.rivalled)) {
		a.Warnf("%s not checked: %s", cli.Plural(r.doubts.rivalled[why], "case"), why)
	}
	noteRepeats(a, r.reading, r.repeats.get())
}

// noteCases tells about the cases that did not begin in this log.
func (r *replayer) noteCases(a *cli.App) {
	if n := r.adopted.Load(); n > 0 {
		a.Notef("adopted %s that began before the log", cli.Plural(n, "case"))
	}
	if n := r.repeated.Load(); n > 0 {
		a.Notef("the instances had %s already: none is stored twice", cli.Plural(n, "event"))
	}
	if n := r.shifted.Load(); n > 0 {
		a.Warnf("nothing was stored for %s with the steps of an earlier replay at later times: if these are new events, give --continue", cli.Plural(n, "case"))
	}
}
