package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/safetext"
)

// awaitEnd waits, after the last fault, for what may still show or withdraw a deviation: sources, held steps, deadlines and late steps.
// The end of ctx ends all waits but the first.
func (d *drillWatch) awaitEnd(ctx context.Context, a *cli.App, f *drillFlags, faults []drill.Fault) {
	last := context.WithoutCancel(ctx)
	d.demandsSteps = f.demandsSteps(faults)
	d.awaitSources(last, a)
	waited := f.gate.Unchecked && d.awaitJudged(ctx, f.patience)
	wait := d.newDeadlineWait(last, a, f, faults)
	awaitDeadlines := func(busy bool) {
		if wait != nil {
			d.deadlines = wait.run(ctx)
		}
		if busy || d.deadlines.waited {
			_ = signal.Sleep(last, drillHeartbeat) // the reports about the last steps and deadlines are still on their way
		}
	}
	awaitDeadlines(f.noLoad || waited) // with load, the drill has spent that time on reading its own instances
	if d.awaitSettled(ctx, a) {
		// The late steps may also have opened deadlines, and brought findings. These get one more round, and no further:
		// under traffic, the rounds might never end.
		awaitDeadlines(false)
		if ctx.Err() == nil && len(d.countLater(last)) > 0 {
			d.young.reopen()
			d.awaitSettled(ctx, a)
		}
		d.unsettled = d.countLater(last)
	}
}

// interruption returns errInterrupted if ctx has ended.
func interruption(ctx context.Context) error {
	if ctx.Err() != nil {
		return errInterrupted
	}
	return nil
}

// checkServices asks the agents whether their services still run: one that came back after a fault may have ended since. It adds a line to
// the result for each that does not. The error is the answer "no" only if an agent has said so.
func checkServices(ctx context.Context, breaker drill.Breaker, found *drill.Deviations) (unknown error) {
	b, ok := breaker.(*agents)
	if !ok {
		return nil
	}
	var dead []string
	for _, name := range b.services {
		switch answer, err := b.call(ctx, name, http.MethodGet, "/v1/agent", nil); {
		case err != nil:
			unknown = fmt.Errorf("it is not known whether service %s runs at the end of the drill: %w", name, err)
		case answer.Now != "":
			unknown = fmt.Errorf("service %s still has the fault %s at the end of the drill: read the output of its agent", name, answer.Now)
		case answer.Trouble != "":
			dead = append(dead, name)
			found.Checked = append(found.Checked, fmt.Sprintf("SERVICE %s DOES NOT RUN ANY MORE: %s", name, safetext.Visible(answer.Trouble)))
		}
	}
	if len(dead) > 0 {
		return cli.AnswerNo("%s did not run at the end of the drill: %s", cli.Plural(len(dead), "service"), strings.Join(dead, ", "))
	}
	return unknown
}
