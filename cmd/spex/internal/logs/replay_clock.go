package logs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/rules"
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
	// hasDeadlines is set if the specification has any, also with --live.
	hasDeadlines bool
	// untimed counts the events without a time, and ahead those that are dated after future.
	untimed, ahead int64
	future         time.Time
	// timesHint, unless empty, says how to get the times read, in the place of the advice about columns.
	timesHint string
}

// prepare decides how the end of the log is found, if the clock is wanted.
func (c *logClock) prepare(ctx context.Context, a *cli.App, log *eventlog.Log, path string, f *stepFlags) error {
	c.end, c.given, c.future = f.end, !f.end.IsZero(), time.Now().Add(time.Duration(rules.Skew))
	if !c.wanted {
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
		} else if e.Time.After(c.future) {
			c.ahead++
		}
	}
	return nil
}

// doubtMillis returns what a request says about the resolution of its time. Only deadlines by the clock of the log need it.
func (c *logClock) doubtMillis(resolution time.Duration) uint32 {
	if !c.wanted {
		return 0
	}
	return logcheck.DoubtMillis(resolution)
}

// spots returns the entries for the times that keep something from being checked.
func (c *logClock) spots(spec string) (spots []*spexv1.BlindSpot) {
	add := func(reason, title, advice string) {
		spots = append(spots, triage.InputSpot(spec, reason, title, advice))
	}
	if (c.wanted || c.hasDeadlines) && c.untimed > 0 {
		add("untimed", cli.Plural(c.untimed, "step")+" without a time",
			"Deadlines need times: they are missing in the log, or "+cmp.Or(c.timesHint, "--timestamp has to name their column")+".")
	}
	if c.ahead > 0 {
		add("future", cli.Plural(c.ahead, "step")+" dated in the future", "Check the clock of the system, and --time-zone and --time-format.")
	}
	if !c.wanted || !c.latest().After(c.end) {
		return spots
	}
	if c.given {
		add("after_until", "deadlines after --until", fmt.Sprintf(
			"The log has steps up to %s, and deadlines in between may be missed unnoticed: give a later --until.", cli.ShowSecond(c.latest())))
	} else {
		add("unknown_end", "deadlines of the first instances", fmt.Sprintf(
			"The end of the log was not known yet, as with XES from a pipe: give --until %s.", c.latest().UTC().Format(time.RFC3339Nano)))
	}
	return spots
}

// note says how far deadlines were checked. more follows the sentence about the end of the log.
func (c *logClock) note(a *cli.App, more string) {
	if c.wanted && !c.end.IsZero() {
		a.Notef("Deadlines count by the times of the log, until %s; --until gives another end.%s", cli.ShowSecond(c.end), more)
	}
}
