package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// searchPause is the shortest time between two searches for open deadlines.
const searchPause = 250 * time.Millisecond

// deadlineResult is what a drill says about the deadlines and timeouts that are open at its end.
type deadlineResult struct {
	// waited is set if the drill has waited for some, and open if some are open that no fault spans.
	waited, open bool
	// lines are for the report, at most two for each specification.
	lines []string
	// entries say under NOT CHECKED where a fault may have lost something unnoticed.
	entries map[specName][]*spexv1.BlindSpot
	// expired is why --expire-deadlines fails the drill, and failed why the search did not work.
	expired, failed error
}

// newDeadlineWait returns the wait for the deadlines and timeouts that were open during a fault: only they show what a fault has lost.
// It returns nil if there is nothing to search. A drill that is only about Spex so far searches, but does not wait.
func (d *drillWatch) newDeadlineWait(ctx context.Context, a *cli.App, f *drillFlags, faults []drill.Fault) *deadlineWait {
	if d.before == nil || len(faults) == 0 && !f.expireDeadlines {
		return nil
	}
	list, err := readStanding(ctx, d.options, d.only)
	if err != nil {
		list = d.before // gates reports the error if it lasts
	}
	began := d.elapsed()
	search := &deadlineSearch{
		faults: faults, undone: began, began: began, giveUp: began, expire: f.expireDeadlines, at: d.at, limits: d.limits,
		excused: func(key specName, limit triage.TimeLimit) bool {
			return !f.gate.Unchecked || list.knows(key, limit.NotAwaited(key.name))
		},
	}
	if len(faults) > 0 {
		search.undone = faults[len(faults)-1].End
	}
	if len(faults) > 0 && d.isAboutInstances(list) {
		search.giveUp += f.patience
	}
	return &deadlineWait{
		search: func() ([]openDeadlines, error) { return search.all(ctx, d.options, list.specs) },
		now:    d.elapsed, giveUp: search.giveUp, expire: search.expire, say: a.Notef,
	}
}

// deadlineWait repeats a search until it finds nothing to wait for. Its times are those of the drill.
type deadlineWait struct {
	search func() ([]openDeadlines, error)
	now    func() time.Duration
	// giveUp is when the wait ends at the latest.
	giveUp time.Duration
	expire bool
	say    func(format string, args ...any)
}

// run ends at the time giveUp at the latest, or when ctx ends.
func (w deadlineWait) run(ctx context.Context) deadlineResult {
	announced := map[specName]bool{}
	for {
		searched := w.now()
		found, err := w.search()
		var partial *client.PartialError // a shard may be between two leaders
		again := errors.As(err, &partial) || slices.ContainsFunc(found, func(open openDeadlines) bool { return open.awaited.count > 0 })
		left := w.giveUp - w.now()
		if !again || left <= 0 || ctx.Err() != nil {
			result := w.conclude(found)
			result.waited, result.failed = len(announced) > 0, err
			return result
		}
		for _, open := range found {
			if open.awaited.count > 0 && !announced[open.spec] {
				w.announce(open)
				announced[open.spec] = true
			}
		}
		pause := max(searchPause, w.now()-searched) // a long search leaves the cluster alone for half of the time
		_ = signal.Sleep(ctx, min(pause, left))
	}
}

// announce says what the drill waits for.
func (w deadlineWait) announce(open openDeadlines) {
	w.say("drill: %s: waiting for %s that a fault may affect. %s", open.spec.String(), countDeadlines(open.awaited.count, "", ""), w.last(open.awaited))
}

// conclude describes what is still open.
func (w deadlineWait) conclude(found []openDeadlines) (r deadlineResult) {
	r.entries = map[specName][]*spexv1.BlindSpot{}
	for _, open := range found {
		if open.expired.count > 0 {
			missed := fmt.Sprintf("%s: %s still open, for example of %q", open.spec, cli.Plural(open.expired.count, "deadline"), open.expired.instance)
			r.lines = append(r.lines, "COUNTED AS MISSED: "+missed)
			r.expired = cli.AnswerNo("%s", missed)
		}
		if len(open.unsearched) > 0 && w.expire {
			short := fmt.Errorf("--expire-deadlines searches only %d instances of %s: run the drill in a new namespace", open.searched, open.spec)
			r.expired = cmp.Or(r.expired, short)
		}
		if n := open.others.count; n > 0 {
			r.open = true
			r.lines = append(r.lines, safetext.Visible(fmt.Sprintf("%s: %s still open", open.spec, countDeadlines(n, " that no fault spans is", " that no fault spans are"))))
		}
		r.entries[open.spec] = w.entries(open)
	}
	return r
}

// entries returns what a specification has under NOT CHECKED. Only what falls due after the drill can be marked.
func (w deadlineWait) entries(open openDeadlines) (list []*spexv1.BlindSpot) {
	describe := func(c deadlineCount) string {
		return countDeadlines(c.count, " that was open during a fault is", " that were open during a fault are") + " still open. " + w.last(c)
	}
	if open.due.count > 0 {
		list = append(list, &spexv1.BlindSpot{Kind: triage.Due, Text: describe(open.due)})
	}
	limits := slices.AppendSeq(slices.Clone(open.unsearched), maps.Keys(open.later))
	slices.SortFunc(limits, func(a, b triage.TimeLimit) int { return cmp.Compare(a.String(), b.String()) })
	for _, limit := range slices.Compact(limits) {
		b := limit.NotAwaited(open.spec.name)
		b.Text = fmt.Sprintf("Only the %d instances with the latest steps were searched, and %s may be open in others.", open.searched, limit)
		if c := open.later[limit]; c.count > 0 {
			b.Text = describe(c)
		}
		list = append(list, b)
	}
	return list
}

// last says in a sentence which of some deadlines falls due last, and when.
func (w deadlineWait) last(c deadlineCount) string {
	when := "is due, but not decided yet"
	if left := c.lastDue - w.now(); left > 0 {
		when = "falls due in " + spec.FormatDuration(left.Truncate(time.Second)+time.Second)
	}
	return fmt.Sprintf("The last, %s of %q, %s.", c.limit, c.instance, when)
}

// countDeadlines returns a number of deadlines or timeouts, with the words that follow for one of them or for several.
func countDeadlines(n int, one, several string) string {
	if n == 1 {
		return "1 deadline or timeout" + one
	}
	return fmt.Sprintf("%d deadlines or timeouts%s", n, several)
}
