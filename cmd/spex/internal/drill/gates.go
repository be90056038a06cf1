package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// errInterrupted is why a drill has not finished if it got a signal before its result was complete.
var errInterrupted = errors.New("the drill was interrupted")

// gates is what the user's instances and services give as reasons to fail a drill. The zero value is that of a drill of Spex alone.
type gates struct {
	// judged is set if the drill is about the user's instances.
	judged bool
	// deviation and unchecked are why the two halves of the gate fail.
	deviation, unchecked error
	// idle is set if no instance of the user took a step, although the drill demands one. starved says after how many faults none did.
	idle    bool
	starved error
	// dead says which services did not run at the end, or could not be asked.
	dead error
	// open is set if deadlines or timeouts are open that no fault spans. Under traffic, some always are.
	open bool
	// notJudged says why the result may lack a deviation that the faults caused. known is set if some of the reasons are marked known.
	notJudged []string
	known     bool
	// lost has the lost commits of the drill, or is nil if they could not be read.
	lost *view.LostListJSON
}

// failure returns why the drill does not pass the gate that the flags ask for, or nil. cut is why it could not finish as requested.
func (g gates) failure(asked view.Gates, cut error) error {
	if !asked.Any() {
		return cut
	}
	if !asked.Deviation {
		g.deviation = nil
	}
	if !asked.Unchecked {
		g.unchecked = nil
	}
	switch {
	case g.idle:
		return cmp.Or(cut, g.dead, g.deviation, g.unchecked) // the first two explain why no step came
	case g.deviation != nil && g.starved != nil:
		// A service that has not started again still has steps in its queue, and these may withdraw a deviation.
		return fmt.Errorf("%w, and %s", g.deviation, g.starved.Error())
	}
	return cmp.Or(g.deviation, cut, g.dead, g.starved, g.unchecked)
}

// writeResult writes the report for people. failure is why the drill has not passed, or nil.
func writeResult(w io.Writer, r *drill.Report, g gates, failure error) {
	_ = r.WriteText(w)
	if failure != nil {
		cli.Printf(w, "NOT PASSED: %v.\n", failure)
		return
	}
	if ignored := g.failure(view.Gates(triage.WholeGate()), nil); ignored != nil {
		cli.Printf(w, "The gate that is turned off would fail: %v.\n", ignored)
		return
	}
	if !g.judged {
		return
	}
	passed := "steps were checked, and no deviation fails the drill."
	unverified := slices.DeleteFunc(slices.Clone(r.Outages), func(o drill.Outage) bool { return o.Fault.Verified() })
	if len(unverified) > 0 {
		passed += fmt.Sprintf(" Spex has not verified %d of %s.", len(unverified), cli.Plural(len(r.Outages), "fault"))
	}
	if g.known {
		passed += " It has not waited for the deadlines and timeouts that are marked known."
	}
	if g.open {
		passed += " What began to wait after the last fault is not judged."
	}
	cli.Printf(w, "PASSED: %s\n", passed)
}

// gates adds to the result what was checked, and decides the gate.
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
	if !d.isAboutInstances(after) {
		found.Checked = append(found.Checked, "None of your instances took a step, so this drill is only about Spex.")
		return g
	}
	g.judged, g.open = true, d.deadlines.open
	failing := found.Count()
	if after != nil {
		found.Checked, _ = after.since(d.before)
		after.dropCleared(found)
		failing = d.failing(after)
		d.addOwnEntries(found, after, &g)
		scope := triage.Scope{Watched: true, Notes: d.notes}
		if d.demandsSteps {
			scope.NoTransition = "nothing was checked: " + d.noStep()
		}
		_, g.deviation = after.gate(triage.Gates{Deviation: true}, scope, d.before)
		_, g.unchecked = after.gate(triage.Gates{Unchecked: true}, scope, d.before)
		reasons, _ := after.gate(triage.WholeGate(), scope, d.before)
		found.Checked = append(found.Checked, after.uncheckedLines(reasons)...)
		if slices.ContainsFunc(reasons, func(r triage.Reason) bool { return r.BlindSpot != nil && triage.IsUnreadOutbox(r.BlindSpot) }) {
			failing = 0 // the gate fails for the relay, whose rows may withdraw them
		}
		g.idle = reasons.Idle() != ""
		if g.idle {
			found.Checked = append(found.Checked, "NOTHING WAS CHECKED: "+d.noStep())
		}
	}
	found.Checked = append(found.Checked, d.deadlines.lines...)
	if found.Missing != "" {
		g.deviation = fmt.Errorf("no deviation was seen during the drill, but some may have been missed: %s", found.Missing)
		g.unchecked = cli.AnswerNo("not everything was checked: %s", found.Missing)
	}
	g.deviation = cmp.Or(g.deviation, d.deadlines.expired)
	if failing > 0 {
		g.deviation = cli.AnswerNo("your instances had %s during the drill", cli.Plural(failing, "deviation"))
	}
	return g
}

// isAboutInstances reports whether the drill judges the user's instances, and not Spex alone. now is nil if it could not be read.
func (d *drillWatch) isAboutInstances(now *standing) bool {
	switch {
	case d.demandsSteps, d.before == nil:
		return true
	case now == nil:
		return len(d.before.specs) > 0
	}
	return now.hasTraffic(d.before)
}

// addOwnEntries adds to the lists what the drill itself has left unchecked, unless that is marked known.
func (d *drillWatch) addOwnEntries(found *drill.Deviations, after *standing, g *gates) {
	for _, key := range after.specs {
		entries := d.deadlines.entries[key]
		if n := d.unsettled[key]; n > 0 {
			late := &spexv1.BlindSpot{Kind: triage.Unsettled, Text: cli.Plural(n, "finding") + " came as the drill ended."}
			late.Advice = "See whether 'spex deviations' still has it."
			entries = append(entries, late)
		}
		for _, b := range entries {
			g.notJudged = append(g.notJudged, key.String()+": "+b.GetText())
			if after.knows(key, b) {
				g.known = true
				found.Checked = append(found.Checked, safetext.Visible(fmt.Sprintf("KNOWN: %s: %s: %s", key, b.GetId(), b.GetText())))
			} else {
				after.lists[key].BlindSpots = append(after.lists[key].BlindSpots, b)
			}
		}
	}
}

// noStep says that no step was checked.
func (d *drillWatch) noStep() string {
	where := ""
	if d.only != "" {
		where = fmt.Sprintf(" in namespace %q", d.only)
	}
	return "none of your instances" + where + " took a step during the drill (beginnings do not count)"
}

// failing counts the deviations of the drill that the list does not excuse.
func (d *drillWatch) failing(list *standing) (n int) {
	for kind, count := range d.seen {
		if !list.excuses(kind) {
			n += count
		}
	}
	return n
}
