package spextest

import (
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// alwaysShown has the kinds of blind spots that a test can mend, and that are therefore shown even if they do not fail the run.
var alwaysShown = []string{triage.RuleUnchecked, triage.RuleNeverRan, triage.RuleCannotFail, triage.Held}

// specStep is a transition of a specification.
type specStep struct {
	spec string
	step model.Transition
}

// reportDeviations prints the deviations that fail a gate, with their tests, the possible deviations, and the rules that checked
// nothing. It returns whether one of them fails the run whatever the other tests do.
func (c *config) reportDeviations(ctx context.Context, m client.Manager) (violated bool, err error) {
	resp, err := m.FindDeviations(ctx, &spexv1.ListDeviationsRequest{OnlyList: true, WithEnded: true})
	if err != nil {
		return false, err
	}
	reasons := triage.Decide(triage.Gates{Deviation: true, Unchecked: c.failUnchecked}, c.scope(), resp)
	c.told = map[specStep]bool{}
	for _, d := range resp.GetList() {
		if !reasons.HasDeviation(d) {
			continue
		}
		if t := d.GetTransition(); d.GetKind() == triage.Step {
			c.told[specStep{d.GetSpec(), model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}}] = true
		}
		title := safetext.Visible(triage.Caption(d))
		fmt.Fprintf(c.output, "spextest: %s: DEVIATION: %s (%d in all, last by %s)\n  %s\n", d.GetSpec(), title, d.GetCount(), ids.describe(d.GetLastInstance()), d.GetExplanation())
	}
	for _, b := range resp.GetBlindSpots() {
		fails := reasons.HasBlindSpot(b)
		prefix := "spextest: "
		if b.GetSpec() != "" {
			prefix += b.GetSpec() + ": "
		}
		if b.GetPossible() != nil {
			c.reportPossible(prefix, b, fails)
			continue
		}
		if fails {
			prefix += "NOT CHECKED: "
		}
		if fails || slices.Contains(alwaysShown, b.GetKind()) || b.GetExample() != nil {
			c.reportBlindSpot(prefix, b)
		}
	}
	for _, r := range reasons {
		if r.Deviation == nil && r.BlindSpot == nil {
			fmt.Fprintf(c.output, "spextest: %s\n", r.Text)
		}
	}
	return len(reasons) > 0, nil
}

// reportBlindSpot prints something that was not checked, with its details, since no command can show them after the run.
func (c *config) reportBlindSpot(prefix string, b *spexv1.BlindSpot) {
	advice := b.GetAdvice()
	switch b.GetKind() {
	case triage.Held: // after the tests, waiting does not help
		advice = "Report the steps that WithAfter names before the tests end."
	case triage.RuleNeverRan:
		advice = "Add a test with a step that the rule applies to."
	}
	fmt.Fprintf(c.output, "%s%s\n", prefix, safetext.Visible(b.GetTitle()))
	c.printNotes(b.GetText(), b.GetExample().GetExplanation(), advice)
}

func (c *config) printNotes(notes ...string) {
	for _, note := range notes {
		if note != "" {
			fmt.Fprintf(c.output, "  %s\n", note)
		}
	}
}

// reportPossible prints a possible deviation with its test, also if it does not fail the run.
func (c *config) reportPossible(prefix string, b *spexv1.BlindSpot, fails bool) {
	p := b.GetPossible()
	count := wording.Count(b.GetCount(), "instance")
	if last := b.GetExample().GetInstance(); last != "" {
		count += ", last " + ids.describe(last)
	}
	fmt.Fprintf(c.output, "%sPOSSIBLE DEVIATION: %s (%s)\n", prefix, safetext.Visible(p.GetTitle()), count)
	c.printNotes(triage.Evidence(b), p.GetWhy(), p.GetRemedy())
	if !fails {
		fmt.Fprintln(c.output, "  It fails the run only with the option FailOnUnchecked.")
	}
}

// scope leaves to compareModels the steps that are learned, new or unclear, and whether the tests took enough steps.
func (c *config) scope() triage.Scope {
	s := triage.Scope{Tests: true, Notes: []string{triage.Learning}}
	s.Own = func(d *spexv1.DeviationInfo) bool {
		return d.GetKind() != triage.Step || d.GetConformance() == client.ConformanceForbidden
	}
	if c.partial() != "" || c.part != "" || c.merge { // tests outside this run may take the steps
		s.Notes = append(s.Notes, triage.RuleNeverRan, triage.RuleCannotFail, triage.NoSteps)
	}
	return s
}
