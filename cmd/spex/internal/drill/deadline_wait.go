package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/safetext"
)

// searchPause is the shortest time between two searches for open deadlines.
const searchPause = 250 * time.Millisecond

// deadlineResult is what a drill says about the deadlines and timeouts that are open at its end.
type deadlineResult struct {
	// waited is set if the drill has waited for some.
	waited bool
	// lines are for the report, at most two for each specification.
	lines []string
	// notJudged has the reasons why a fault may have lost something unnoticed.
	notJudged []string
	// expired is why --expire-deadlines fails the drill, and failed why the search did not work.
	expired, failed error
}

// newDeadlineWait returns the wait for the deadlines and timeouts that were open during a fault: only they show what a fault has lost.
// It returns nil if there is nothing to search. A drill that is only about Spex searches, but does not wait.
func (d *drillWatch) newDeadlineWait(ctx context.Context, a *cli.App, f *drillFlags, faults []drill.Fault) *deadlineWait {
	if d.before == nil || len(faults) == 0 && !f.expireDeadlines {
		return nil
	}
	list, err := readStanding(ctx, d.options, d.only)
	if err != nil || list == nil {
		list = d.before // gates reports the error if it lasts
	}
	began := d.elapsed()
	search := &deadlineSearch{
		faults: faults, undone: began, began: began, giveUp: began, expire: f.expireDeadlines, at: d.at, limits: d.limits,
	}
	if len(faults) > 0 {
		search.undone = faults[len(faults)-1].End
	}
	if len(faults) > 0 && f.isAboutInstances(faults) {
		search.giveUp += f.patience
	}
	return &deadlineWait{
		search: func() ([]openDeadlines, error) { return search.all(ctx, d.options, list.specs) },
		now:    d.elapsed, began: began, giveUp: search.giveUp, expire: search.expire, say: a.Notef,
	}
}

// deadlineWait repeats a search until it finds nothing to wait for. Its times are those of the drill.
type deadlineWait struct {
	search func() ([]openDeadlines, error)
	now    func() time.Duration
	// began and giveUp are when the wait begins, and when it ends at the latest. They are equal if the drill does not wait.
	began, giveUp time.Duration
	expire        bool
	say           func(format string, args ...any)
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
	last := open.awaited
	what := fmt.Sprintf("the timeout of %q", last.instance)
	if last.rule != "" {
		what = fmt.Sprintf("the rule %q of %q", last.rule, last.instance)
	}
	w.say("drill: %s/%s: waiting for %s that a fault may affect. The last, %s, %s",
		open.spec.namespace, open.spec.name, countDeadlines(last.count, "", ""), what, w.fallsDue(last))
}

// conclude describes what is still open.
func (w deadlineWait) conclude(found []openDeadlines) (r deadlineResult) {
	var inFault deadlineCount
	for _, open := range found {
		name := open.spec.namespace + "/" + open.spec.name
		if open.expired.count > 0 {
			count := cli.Plural(open.expired.count, "deadline")
			missed := fmt.Sprintf("%s: %s still open, for example of %q", name, count, open.expired.instance)
			r.lines = append(r.lines, "COUNTED AS MISSED: "+missed)
			r.expired = cli.AnswerNo("%s", missed)
		}
		if open.cutShort {
			r.notJudged = append(r.notJudged, fmt.Sprintf("only %d instances of %s were searched for open deadlines", open.searched, name))
		}
		if open.cutShort && w.expire {
			short := fmt.Errorf("--expire-deadlines searches only %d instances of %s: run the drill in a new namespace", open.searched, name)
			r.expired = cmp.Or(r.expired, short)
		}
		if open.cutShort || open.inFault.count+open.others.count > 0 {
			r.lines = append(r.lines, safetext.Visible("NOT JUDGED: "+name+": "+w.describe(open)))
		}
		inFault.add(open.inFault)
	}
	if inFault.count > 0 {
		still := countDeadlines(inFault.count, " that was open during a fault is", " that were open during a fault are")
		r.notJudged = append(r.notJudged, fmt.Sprintf("%s still open, and the last %s", still, w.fallsDue(inFault)))
	}
	return r
}

// describe says what is open in one specification.
func (w deadlineWait) describe(open openDeadlines) string {
	text := countDeadlines(open.inFault.count+open.others.count, " is", " are") + " still open"
	if open.cutShort {
		text += fmt.Sprintf(" in the %d instances with the latest steps; the others were not searched", open.searched)
	}
	if open.inFault.count == 0 {
		return text + ". None was open during a fault"
	}
	last := open.inFault
	text += fmt.Sprintf(". Open during a fault: %d. The last of these, of %q, %s", last.count, last.instance, w.fallsDue(last))
	if w.began < w.giveUp && w.giveUp < last.lastDue {
		text += ". To judge it, give a longer --patience"
	}
	return text
}

// fallsDue says when the last of some deadlines falls due.
func (w deadlineWait) fallsDue(c deadlineCount) string {
	left := c.lastDue - w.now()
	if left <= 0 {
		return "is due, but not decided yet"
	}
	return "falls due in " + spec.FormatDuration(left.Truncate(time.Second)+time.Second)
}

// countDeadlines returns a number of deadlines or timeouts, with the words that follow for one of them or for several.
func countDeadlines(n int, one, several string) string {
	if n == 1 {
		return "1 deadline or timeout" + one
	}
	return fmt.Sprintf("%d deadlines or timeouts%s", n, several)
}
