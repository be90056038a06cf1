package logs

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// logClock makes the times of a log decide about deadlines, in place of the clock of the cluster.
type logClock struct {
	// wanted is set if the specification has deadlines, unless --live is given.
	wanted bool
	// end is until when the log is complete, zero if it has no times. It is set before the first case is played.
	end time.Time
	// given is set if end is that of --until.
	given bool
	// earliest and latest return these times of what was read. They are nil unless the clock is wanted.
	earliest, latest func() time.Time
	// untimed counts the events without a time.
	untimed int64
	// timesHint, unless empty, says how to get the times read, in the place of the advice about columns.
	timesHint string
}

// prepare decides how the end of the log is found, if the clock is wanted.
func (c *logClock) prepare(ctx context.Context, a *cli.App, log *eventlog.Log, path string, f *stepFlags) error {
	if c.end, c.given = f.end, !f.end.IsZero(); !c.wanted {
		return nil
	}
	ahead := log
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && path != "-" && log.Streamed() {
		if ahead, err = f.log.AllCases().Open(a, path); err != nil {
			return err
		}
		defer ahead.Close()
		for range ahead.Cases() { // the replay itself meets an error again, and reports it
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	now := a.Now()
	c.earliest = ahead.Earliest
	c.latest = func() time.Time {
		read := slices.MaxFunc([]time.Time{ahead.Latest(), log.Latest()}, time.Time.Compare)
		return slices.MinFunc([]time.Time{read, now}, time.Time.Compare) // nobody knows what will not happen
	}
	return nil
}

// see looks at a case before it is played. first is set for the first one.
func (c *logClock) see(one eventlog.Case, first bool) error {
	switch {
	case !first || !c.wanted:
	case !c.given:
		c.end = c.latest()
	case c.end.Before(c.earliest()):
		return cli.Usagef("--until %s is before the first step of the log, at %s: give the time until which the log is complete", cli.ShowSecond(c.end), cli.ShowSecond(c.earliest()))
	}
	for _, e := range one.Events {
		if e.Time.IsZero() {
			c.untimed++
		}
	}
	return nil
}

// untimedSpot returns the entry for the steps whose deadlines cannot be checked, or nil if there are none.
func (c *logClock) untimedSpot(spec string) *spexv1.BlindSpot {
	if !c.wanted || c.untimed == 0 {
		return nil
	}
	advice := "Deadlines need times: they are missing in the log, or " + cmp.Or(c.timesHint, "--timestamp has to name their column") + "."
	return triage.InputSpot(spec, "untimed", cli.Plural(c.untimed, "step")+" without a time", advice)
}

// note says how far deadlines were checked. more follows the sentence about the end of the log.
func (c *logClock) note(a *cli.App, more string) {
	if !c.wanted {
		return
	}
	if !c.end.IsZero() {
		a.Notef("Deadlines count by the times of the log, until %s; --until gives another end.%s", cli.ShowSecond(c.end), more)
	}
	switch latest := c.latest(); {
	case !latest.After(c.end):
	case c.given:
		a.Warnf("the log has steps after --until, up to %s: deadlines in between may be missed unnoticed", cli.ShowSecond(latest))
	default:
		a.Warnf("the end of the log was not known when its first instances were checked, as with XES from a pipe: to check all deadlines, run the command again with --until %s",
			latest.UTC().Format(time.RFC3339Nano))
	}
}
