package spextest

import (
	"context"
	"fmt"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// specStep is a transition of a specification.
type specStep struct {
	spec string
	step model.Transition
}

// readList returns the deviations, once the known ones are marked.
func (c *config) readList(ctx context.Context, m client.Manager) (*spexv1.ListDeviationsResponse, error) {
	req := &spexv1.ListDeviationsRequest{OnlyList: true}
	list, err := m.FindDeviations(ctx, req)
	mark := triage.KnownRequest(list, c.known, "spextest.Known")
	if err != nil || mark == nil {
		return list, err
	}
	if _, err := m.MarkDeviations(ctx, mark); err != nil {
		return nil, err
	}
	return m.FindDeviations(ctx, req)
}

// reportDeviations prints the deviations that fail the gate or are known, with their tests, and what was not checked. It returns whether
// one of them fails the run whatever the other tests do.
func (c *config) reportDeviations(ctx context.Context, m client.Manager) (violated bool, err error) {
	list, err := c.readList(ctx, m)
	if err != nil {
		return false, err
	}
	scope := c.scope()
	reasons := triage.Decide(c.gates, scope, list)
	c.steps, c.told = map[specStep]*spexv1.DeviationInfo{}, map[specStep]bool{}
	for _, d := range list.GetList() {
		if t := d.GetTransition(); d.GetKind() == triage.Step {
			step := specStep{d.GetSpec(), model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}}
			c.steps[step], c.told[step] = d, reasons.HasDeviation(d)
		}
		title := safetext.Visible(triage.Caption(d))
		switch {
		case d.GetState() == triage.Known:
			c.printLine(d.GetSpec(), "known: "+title, d.GetId())
		case reasons.HasDeviation(d):
			c.printLine(d.GetSpec(), fmt.Sprintf("DEVIATION: %s (%d in all, last by %s)", title, d.GetCount(), ids.describe(d.GetLastInstance())), d.GetId())
			c.printNotes(d.GetExplanation())
		}
	}
	for _, b := range triage.AllBlindSpots(list) {
		switch {
		case b.GetState() == triage.Known:
			c.printLine(b.GetSpec(), "known: "+safetext.Visible(b.GetTitle()), b.GetId())
		case b.GetPossible() != nil:
			c.reportPossible(b)
		case !scope.IsNote(b):
			c.reportBlindSpot("NOT CHECKED: ", b)
		case b.GetRule() != "": // compareModels says the other notes in its own words
			c.reportBlindSpot("", b)
		}
	}
	for _, r := range reasons {
		if r.Deviation == nil && r.BlindSpot == nil {
			fmt.Fprintf(c.output, "spextest: %s\n", r.Text)
		}
	}
	if unmatched := triage.Unmatched(c.known, list); len(unmatched) > 0 {
		fmt.Fprintf(c.output, "spextest: this run has nothing that can be known under %s\n", strings.Join(unmatched, ", "))
	}
	if id := reasons.IDToKnow(); id != "" && !c.report {
		fmt.Fprintf(c.output, "spextest: if an entry may stay, name its id, as in spextest.Known(%q)\n", id)
	}
	return len(reasons) > 0, nil
}

// printLine prints the first line of an entry. spec is empty if it may be about any specification.
func (c *config) printLine(spec, text, id string) {
	if spec != "" {
		text = spec + ": " + text
	}
	fmt.Fprintf(c.output, "spextest: %s [id %s]\n", text, id)
}

// reportBlindSpot prints something that was not checked, with its details, since no command can show them after the run.
func (c *config) reportBlindSpot(label string, b *spexv1.BlindSpot) {
	advice := b.GetAdvice()
	switch b.GetKind() {
	case triage.Held: // after the tests, waiting does not help
		advice = "Report the steps that WithAfter names before the tests end."
	case triage.RuleNeverRan:
		advice = "Add a test with a step that the rule applies to."
	}
	c.printLine(b.GetSpec(), label+safetext.Visible(b.GetTitle()), b.GetId())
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
func (c *config) reportPossible(b *spexv1.BlindSpot) {
	p := b.GetPossible()
	count := wording.Count(b.GetCount(), "instance")
	if last := b.GetExample().GetInstance(); last != "" {
		count += ", last " + ids.describe(last)
	}
	c.printLine(b.GetSpec(), fmt.Sprintf("POSSIBLE DEVIATION: %s (%s)", safetext.Visible(p.GetTitle()), count), b.GetId())
	c.printNotes(triage.Evidence(b), p.GetWhy(), p.GetRemedy())
}

// scope leaves to compareModels the steps that are learned, new or unclear, and whether the tests took enough steps.
func (c *config) scope() triage.Scope {
	s := triage.Scope{Tests: true, Strict: c.strict, Notes: []string{triage.Learning}}
	s.Own = func(d *spexv1.DeviationInfo) bool {
		return d.GetKind() != triage.Step || d.GetConformance() == client.ConformanceForbidden
	}
	if c.partial() != "" || c.part != "" || c.merge { // tests outside this run may take the steps
		s.Strict, s.Notes = false, append(s.Notes, triage.RuleCannotFail, triage.NoSteps)
	}
	return s
}
