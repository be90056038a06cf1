package main

import (
	"fmt"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// logTimeouts is the transition_timeout of a specification, applied to the times of a log. The cluster cannot do
// that: its deadlines use its own clock.
type logTimeouts struct {
	// limit is 0 if there is no timeout.
	limit time.Duration
	// rejected is set unless the error policy accepts timeouts.
	rejected bool
	// exempt reports whether an instance may stay in a state for ever.
	exempt func(state string) bool
}

func newLogTimeouts(s *typesv1.Specification) logTimeouts {
	if s.GetTransitionTimeout() == nil {
		return logTimeouts{}
	}
	table := lookup.New(s)
	return logTimeouts{
		limit:    s.GetTransitionTimeout().AsDuration(),
		rejected: s.GetErrorPolicy().GetTransitionTimeout() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT,
		exempt:   func(state string) bool { return !s.GetTimeoutInTerminalStates() && table.Final(state) },
	}
}

// checkGap counts a timeout if the event with index i came too late. from is the state in which the case waited.
func (c *caseRun) checkGap(i int, from string) {
	rule, event := c.replayer.timeouts, c.Events[i]
	var before time.Time
	switch {
	case rule.limit == 0, i == 0 && c.Begin == nil:
		return
	case i == 0:
		before = c.Begin.Time
	default:
		before = c.Events[i-1].Time
	}
	if before.IsZero() || event.Time.IsZero() {
		c.tally.untimed++
	} else if event.Time.Sub(before) > rule.limit && !rule.exempt(from) {
		c.tally.late = append(c.tally.late, fmt.Sprintf("timeout in case %q: state %q had to be left by %s, and %q came at %s",
			c.ID, from, cli.ShowSecond(before.Add(rule.limit)), event.Activity, cli.ShowSecond(event.Time)))
	}
}

// noteTimeouts names the first timeouts of a replay, and says what could not be checked.
func noteTimeouts(a *cli.App, r *replayer) {
	for _, text := range r.late.list() {
		a.Notef("%s", text)
	}
	if hidden := r.late.hidden(); hidden > 0 {
		a.Notef("... and %s", cli.Plural(hidden, "more timeout"))
	}
	if n := r.untimed.Load(); n > 0 {
		a.Warnf("transition_timeout was not checked for %s: times are missing in the log, or --timestamp has to name their column", cli.Plural(n, "event"))
	}
}
