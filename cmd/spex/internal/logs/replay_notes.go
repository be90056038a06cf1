package logs

import (
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
)

// tieCount counts the cases with a deviation that depends on the order of equal times. It is safe for concurrent use.
type tieCount struct {
	mu    sync.Mutex // guards the fields below
	judge *logcheck.Judge
	cases int64
}

// add looks at a case that deviates.
func (t *tieCount) add(reading *logcheck.Reading, c eventlog.Case, end time.Time) (err error) {
	if !slices.ContainsFunc(c.Events, func(e eventlog.Event) bool { return e.Tied }) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.judge == nil {
		if t.judge, err = logcheck.NewJudge(reading); err != nil {
			return err
		}
	}
	if res := t.judge.Check(c, end); res.Tied() {
		t.cases++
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
	noteTies(a, r.ties.cases, log)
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
