//go:build e2e && linux

package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	chargeAfterCancel    = "cancelled --[charge]->"
	chargeBeforeActivate = "trial --[charge]->"

	// closeSteps is the distance up to which event times prove no order, and linesPolled the time between two looks at the lines under
	// NOT CHECKED. Both are from the manual.
	closeSteps  = 100 * time.Millisecond
	linesPolled = 15 * time.Second

	races, handovers = 100, 30
)

func (s subscription) isClose() bool { return s.charge == nil || s.lead().Abs() <= closeSteps }

func (s subscription) isAccused() bool { return s.GetConformance() == client.ConformanceForbidden }

func (s subscription) isNamed(transition string) bool {
	return slices.ContainsFunc(s.GetPossibleDeviations(), func(p *typesv1.PossibleDeviation) bool { return strings.Contains(p.GetTitle(), transition) })
}

// A raceTally counts the subscriptions by what they did, and by what Spex says about them.
type raceTally struct {
	bugs, closeBugs, named, proved int
	correct, accused               int
	// handoversNamed and correctNamed count the correct subscriptions with the possible deviation of a handover, and of a race.
	handoversNamed, correctNamed int
	// farApart counts the subscriptions in which the machine has held up a process between the two steps.
	farApart int
}

// tallyRaces also fails the test unless the workers have really raced.
func tallyRaces(t *testing.T, list []subscription) (n raceTally) {
	count := func(counter *int, holds bool) {
		if holds {
			*counter++
		}
	}
	for _, s := range list {
		count(&n.bugs, s.isBug)
		count(&n.closeBugs, s.isBug && s.isClose())
		count(&n.named, s.isBug && s.isNamed(chargeAfterCancel))
		count(&n.proved, s.isBug && s.isAccused())
		count(&n.correct, !s.isBug)
		count(&n.handoversNamed, !s.isBug && s.isNamed(chargeBeforeActivate))
		count(&n.correctNamed, !s.isBug && s.isNamed(chargeAfterCancel))
		count(&n.accused, !s.isBug && s.isAccused())
		count(&n.farApart, !s.isClose())
	}
	t.Logf("%+v", n)
	if n.closeBugs < races/10 {
		t.Fatalf("only %d of %d races have a charge within %v after the cancellation", n.closeBugs, races, closeSteps)
	}
	return n
}

// messagesOf returns the messages of a kind whose title has a text.
func (b *billing) messagesOf(kind, text string) []message {
	return slices.DeleteFunc(b.inbox.all(), func(m message) bool {
		return !strings.HasSuffix(m.Type, "."+kind) || !strings.Contains(m.Data.Title, text)
	})
}

func (b *billing) awaitMessage(kind, text string) message {
	b.Helper()
	b.await("a message about "+text, func() bool { return len(b.messagesOf(kind, text)) > 0 })
	return b.messagesOf(kind, text)[0]
}

// gate fails the test unless 'spex deviations' with a flag has an exit status, and prints a text.
func (b *billing) gate(flag string, status int, text string) {
	b.Helper()
	r := b.spex.startSpex("deviations", flag).wait()
	if r.code != status || !strings.Contains(r.stdout, text) {
		b.Errorf("%s: want the status %d and %q, got %d:\n%s%s", flag, status, text, r.code, r.stdout, r.stderr)
	}
}

// The workers send no versions, and take their times after their commits. A team has marked its healthy handover as known.
func TestAChargeAfterACancellationReachesAPerson(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	b := startBilling(t, "nothing", "")
	b.handOver(handovers)
	handover := b.awaitMessage("not_checked", chargeBeforeActivate).Data.Deviation
	namedBeforeMark := len(slices.DeleteFunc(b.subscriptions(), func(s subscription) bool { return !s.isNamed(chargeBeforeActivate) }))
	b.spex.spex("deviations", "mark", "known", handover, "--owner", "billing", "--note", "the biller is quick")
	b.handOver(handovers)
	b.gate("--fail-on-unchecked", 0, "")

	b.race(races)
	b.handOver(handovers)
	race := b.awaitMessage("not_checked", chargeAfterCancel)
	t.Logf("%s\n%s", race.Data.Title, race.Data.Text)
	// More of both must cause no further message.
	b.race(races / 10)
	b.handOver(handovers)
	afterNextPoll := time.Now().Add(2 * linesPolled)
	b.gate("--fail-on-unchecked", 1, race.Data.Deviation)

	list := b.subscriptions()
	tally := tallyRaces(t, list)
	for _, s := range list {
		if !s.isClose() {
			continue
		}
		// Spex cannot know the truth. It must name what the times say, and accuse nobody.
		raced := s.charge != nil && s.rival.GetAction() == "cancel"
		if raced && s.lead() == 0 {
			continue
		}
		if readsAsBug := raced && s.lead() > 0; s.isAccused() || s.isNamed(chargeAfterCancel) != readsAsBug {
			t.Errorf("after the steps %v and %v, Spex says %v", s.rival, s.charge, s.Instance)
		}
	}
	if tally.handoversNamed <= namedBeforeMark {
		t.Error("no handover has come into doubt since the mark")
	}
	if 2*tally.named < tally.closeBugs {
		t.Errorf("%d of %d charges after a cancellation are named", tally.named, tally.closeBugs)
	}

	wait(time.Until(afterNextPoll))
	if lines := b.messagesOf("not_checked", ""); len(lines) != 2 || race.Data.Deviation == handover {
		t.Errorf("want one message about the handover, and one about the race: %+v", lines)
	}
	if tally.farApart == 0 {
		b.gate("--fail-on-deviation", 1, chargeAfterCancel)
		if all := b.inbox.all(); len(all) != 2 {
			t.Errorf("nothing is proved, and the messages are %+v", all)
		}
	}
}

// The same workers send evidence that they take while they hold the row.
func TestAChargeAfterACancellationIsProved(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		evidence, settings string
		// tolerance is how far apart two steps may be, so that a correct order of arrival still leaves a doubt.
		tolerance time.Duration
	}{
		"versions":                 {evidence: "version"},
		"exact times":              {"time", "event_times: exact", time.Second},
		"exact times of one clock": {"time", "event_times: exact\nclock_tolerance: 1us", time.Microsecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBilling(t, c.evidence, c.settings)
			b.handOver(handovers)
			b.race(races)
			b.awaitMessage("deviation", chargeAfterCancel)
			b.gate("--fail-on-deviation", 1, chargeAfterCancel)

			list := b.subscriptions()
			tallyRaces(t, list)
			for _, s := range list {
				inDoubt := s.isBug && c.tolerance > 0 && s.lead() <= c.tolerance
				switch {
				case inDoubt && s.charge.GetSeq() < s.rival.GetSeq():
					if s.isAccused() || !s.isNamed(chargeAfterCancel) {
						t.Errorf("the charge arrived first, so it is a possible deviation: %v", s.Instance)
					}
				case s.isAccused() != s.isBug || len(s.GetPossibleDeviations()) > 0:
					t.Errorf("charged after its cancellation: %t; Spex says %v", s.isBug, s.Instance)
				}
			}
			if got := b.messagesOf("deviation", ""); len(got) != 1 {
				t.Errorf("want one message about a deviation: %+v", got)
			}
		})
	}
}
