package drill

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
)

// gates has the errors of --fail-on-deviation and --fail-on-unchecked. That of a gate that passes is nil.
type gates struct {
	deviation, unchecked error
	// idle is set if no instance of the user took a step.
	idle bool
	// dead says which services did not run at the end, or could not be asked. It fails both gates.
	dead error
	// open is set if deadlines or timeouts are still open. That fails no gate: under traffic, some always are.
	open bool
	// notJudged says why the result may lack a deviation that the faults caused. That fails no gate either: a deadline may have days left.
	notJudged string
	// possible is the number of possible deviations that are open or back. They fail only --fail-on-unchecked.
	possible int
	// lost has the lost commits of the drill, or is nil if they could not be read. They too fail only --fail-on-unchecked.
	lost *view.LostListJSON
}

// writeNotJudged writes the last line of a report, if a fault may have lost something unnoticed.
func (g gates) writeNotJudged(w io.Writer) {
	if g.notJudged != "" {
		cli.Printf(w, "NOT EVERYTHING WAS JUDGED: %s.\n", g.notJudged)
	}
}

// gates adds to the result what was checked, and decides both gates.
func (d *drillWatch) gates(ctx context.Context, found *drill.Deviations) gates {
	if d.before == nil {
		return d.decide(found, nil)
	}
	// The wait for young findings may have used up the time of ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.options.Timeout)
	defer cancel()
	after, err := readStanding(ctx, d.options, d.only)
	if err != nil {
		after, found.Missing = nil, cmp.Or(found.Missing, err.Error())
	}
	lost, err := after.readLosses(ctx, d.options)
	if err != nil {
		found.Missing = cmp.Or(found.Missing, err.Error())
	}
	g := d.decide(found, after)
	if err == nil && after != nil {
		g.lost = lost.since(d.lostBefore)
		found.Checked = append(found.Checked, lostLines(g.lost)...)
	}
	return g
}

// decide does the work of gates. after is nil if there are no lists to compare.
func (d *drillWatch) decide(found *drill.Deviations, after *standing) (g gates) {
	failing := found.InFaults()
	if after != nil {
		noStep := "nothing was checked: " + d.noStep()
		found.Checked, _ = after.since(d.before)
		after.dropCleared(found)
		possible := after.possible()
		found.Checked, g.possible = append(found.Checked, possible...), len(possible)
		failing = d.failing(after)
		g.idle, g.deviation = after.gate(triage.Gates{Deviation: true}, d.before, noStep)
		_, g.unchecked = after.gate(triage.Gates{Unchecked: true}, d.before, noStep)
	}
	if g.idle {
		found.Checked = append(found.Checked, "NOTHING WAS CHECKED: "+d.noStep())
	}
	found.Checked, g.notJudged = append(found.Checked, d.deadlines.lines...), strings.Join(d.notJudged, "; ")
	g.open = len(d.deadlines.lines) > 0
	if found.Missing != "" {
		g.deviation = fmt.Errorf("no deviation was seen during the faults, but some may have been missed: %s", found.Missing)
		g.unchecked = cli.AnswerNo("not everything was checked: %s", found.Missing)
	}
	g.deviation = cmp.Or(g.deviation, d.deadlines.expired)
	unread := after.unreadOutboxes()
	found.Checked = append(found.Checked, unread...)
	if failing > 0 && len(unread) == 0 { // else the gate fails for the relay, whose rows may withdraw them
		g.deviation = cli.AnswerNo("your instances had %s during the faults or after them", cli.Plural(failing, "deviation"))
	}
	return g
}

// noStep says that no step was checked.
func (d *drillWatch) noStep() string {
	where := ""
	if d.only != "" {
		where = fmt.Sprintf(" in namespace %q", d.only)
	}
	return "none of your instances" + where + " took a step during the drill (beginnings do not count)"
}

// failing counts the deviations from the first fault on that the list does not excuse.
func (d *drillWatch) failing(list *standing) (n int) {
	for kind, count := range d.inFaults {
		if !list.excuses(kind) {
			n += count
		}
	}
	return n
}
