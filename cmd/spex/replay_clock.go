package main

import (
	"context"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/eventlog"
)

// logClock makes the times of a log decide about deadlines, in place of the clock of the cluster.
type logClock struct {
	// wanted is set if the specification has deadlines, unless --live is given. refused is set once the cluster has
	// turned out to be too old.
	wanted  bool
	refused atomic.Bool
	// end is until when the log is complete, zero if it has no times. It is set before the first case is played.
	end time.Time
	// latest returns the latest time that was read. It is nil if end was known before.
	latest func() time.Time
	// untimed counts the events without a time, and stepless the cases without a step that the cluster was too old to check.
	untimed  int64
	stepless atomic.Int64
}

func (c *logClock) on() bool { return c.wanted && !c.refused.Load() }

// prepare decides how the end of the log is found, if the clock is wanted.
func (c *logClock) prepare(ctx context.Context, a *cli.App, log *eventlog.Log, path string, f *stepFlags) error {
	if c.end = f.end; !c.wanted || !c.end.IsZero() {
		return nil
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && path != "-" && log.Streamed() {
		if log, err = f.log.Open(a, path); err != nil {
			return err
		}
		defer log.Close()
		for range log.Cases() { // the replay itself meets an error again, and reports it
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	now := a.Now()
	c.latest = func() time.Time { return slices.MinFunc([]time.Time{log.Latest(), now}, time.Time.Compare) } // nobody knows what will not happen
	return nil
}

// see looks at a case before it is played. first is set for the first one.
func (c *logClock) see(one eventlog.Case, first bool) {
	if first && c.latest != nil {
		c.end = c.latest()
	}
	for _, e := range one.Events {
		if e.Time.IsZero() {
			c.untimed++
		}
	}
}

// note says how far deadlines were checked. more follows the sentence about the end of the log.
func (c *logClock) note(a *cli.App, more string) {
	if c.refused.Load() {
		a.Warnf("deadlines were not checked by the times of the log, since the cluster is too old for that: upgrade all nodes")
	}
	if !c.on() {
		return
	}
	if !c.end.IsZero() && c.latest != nil {
		a.Notef("Deadlines count by the times of the log, until %s; --until gives another end.%s", cli.ShowSecond(c.end), more)
	}
	if c.latest != nil && c.latest().After(c.end) {
		a.Warnf("the log came through a pipe, and ends later than that: run the command again with --until %s", c.latest().UTC().Format(time.RFC3339))
	}
	if c.untimed > 0 {
		a.Warnf("deadlines were not checked for %s: times are missing in the log, or --timestamp has to name their column", cli.Plural(c.untimed, "event"))
	}
	if n := c.stepless.Load(); n > 0 {
		a.Warnf("deadlines were not checked for %s without a new step, since the cluster is too old for that: upgrade all nodes", cli.Plural(n, "case"))
	}
}
