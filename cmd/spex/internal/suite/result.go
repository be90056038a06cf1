package suite

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of a findingJSON.
const (
	kindChecked   = "checked"
	kindDeviation = "deviation"
	kindUnchecked = "unchecked"
	kindOpen      = "open_deadline"
)

// shownInstances is how many instances a line about open deadlines names.
const shownInstances = 5

// resultJSON is the result of `spex dev` with a command.
type resultJSON struct {
	Status   int           `json:"status"`   // the exit status of the command
	Findings []findingJSON `json:"findings"` // what was checked, and what was found
}

// findingJSON is one line of that result.
type findingJSON struct {
	Kind      string `json:"kind"`      // `checked`, `deviation`, `unchecked` or `open_deadline`
	Namespace string `json:"namespace"` // empty if it is about the whole run
	Spec      string `json:"spec"`      // empty if it may be about any specification
	Name      string `json:"name"`      // the same in each run
	Text      string `json:"text"`      // the details
	Fails     bool   `json:"fails"`     // whether it fails the run

	ID    string `json:"id,omitempty"`    // for --known
	Known bool   `json:"known,omitempty"` // whether it is known

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one

	Possible *view.PossibleJSON `json:"possible,omitempty"` // only for a possible deviation, whose `kind` is `unchecked`
}

// asPossible gives the finding of a line the name of its possible deviation, and adds what the ended node can no longer tell.
func (f *findingJSON) asPossible(b *spexv1.BlindSpot) {
	f.Possible = new(view.PossibleToJSON(b.GetPossible()))
	doubt := f.Possible.Reason
	if b.GetKind() == triage.LacksStep { // one line has all reasons for which steps are missing
		doubt = b.GetKind()
	}
	f.Name = fmt.Sprintf("%s (%s)", f.Possible.Caption(), doubt)
	if example := b.GetExample().GetInstance(); example != "" {
		f.Text += fmt.Sprintf(" The last one is %q.", example)
	}
	f.Text += " " + f.Possible.Remedy
}

// verdict returns the answer "no" if a finding fails the run.
func (r resultJSON) verdict() error {
	failing := slices.DeleteFunc(slices.Clone(r.Findings), func(f findingJSON) bool { return !f.Fails })
	switch len(failing) {
	case 0:
		return nil
	case 1:
		return cli.AnswerNo("not passed: %s", failing[0].Text)
	}
	// A deviation, or that nothing was checked, says more than the other lines.
	first := max(0, slices.IndexFunc(failing, func(f findingJSON) bool { return f.Kind == kindDeviation || f.Namespace == "" }))
	return cli.AnswerNo("not passed, for %d reasons. The first: %s", len(failing), failing[first].Text)
}

// scope is what the gate of a run is about.
var scope = triage.Scope{
	Tests:        true,
	NoTransition: "nothing was checked (beginnings and learned steps do not count): report steps to SPEX_URL or SPEX_ADDR, for a --spec",
}

// nothingInOutbox takes the place of scope.NoTransition with --outbox.
const nothingInOutbox = "nothing was checked (beginnings and learned steps do not count): commit steps to the outbox, for a --spec"

// findings returns the lines of the result.
func (o *Options) findings(all []standing, reasons triage.Reasons) (findings []findingJSON) {
	checked := false
	for _, s := range all {
		for _, d := range s.list.GetList() {
			findings = append(findings, findingJSON{
				Kind: kindDeviation, Namespace: s.namespace, Spec: d.GetSpec(), Name: d.GetTitle(), RuleTitle: d.GetRuleTitle(),
				Text: fmt.Sprintf("%s (%d in all, last by %q)", cmp.Or(d.GetExplanation(), d.GetTitle()), d.GetCount(), d.GetLastInstance()),
				ID:   d.GetId(), Known: d.GetState() == triage.Known, Fails: reasons.HasDeviation(d),
			})
		}
		for _, b := range triage.AllBlindSpots(s.list) {
			f := findingJSON{
				Kind: kindUnchecked, Namespace: s.namespace, Spec: b.GetSpec(), Name: strings.TrimSpace(b.GetKind() + " " + cmp.Or(b.GetRule(), b.GetReason())),
				Text: b.GetText(), ID: b.GetId(), Known: b.GetState() == triage.Known, Fails: reasons.HasBlindSpot(b),
			}
			if view.IsPossible(b) {
				f.asPossible(b)
			}
			findings = append(findings, f)
		}
		for _, c := range scope.Checked(s.list) {
			checked = true
			findings = append(findings, findingJSON{
				Kind: kindChecked, Namespace: s.namespace, Spec: c.GetSpec(), Name: "steps were checked", Text: cli.Plural(c.GetSteps(), "step"),
			})
		}
		findings = append(findings, o.openDeadlines(s)...)
	}
	if !checked {
		text := scope.NoTransition
		if len(o.outboxes) > 0 {
			text = nothingInOutbox
		}
		findings = append(findings, findingJSON{Kind: kindUnchecked, Name: "steps were checked", Text: text, Fails: reasons.Idle() != ""})
	}
	return findings
}

func (o *Options) openDeadlines(s standing) (findings []findingJSON) {
	for key, ids := range s.open {
		ids = slices.Compact(slices.Sorted(slices.Values(ids)))
		shown := strings.Join(ids[:min(len(ids), shownInstances)], ", ")
		if len(ids) > shownInstances {
			shown += fmt.Sprintf(" and %d more", len(ids)-shownInstances)
		}
		text := fmt.Sprintf("%s: %s is open for %s", key.spec, key.name, shown)
		findings = append(findings, findingJSON{Kind: kindOpen, Namespace: s.namespace, Spec: key.spec, Name: key.name, Text: text, Fails: o.expireDeadlines && o.gates.Deviation})
	}
	slices.SortFunc(findings, func(a, b findingJSON) int { return cmp.Compare(a.Text, b.Text) })
	return findings
}

// noteOf returns the one line that stands for a note about what the tests lack, or "" for any other entry.
func noteOf(b *spexv1.BlindSpot) string {
	switch {
	case !scope.IsNote(b):
	case b.GetKind() == triage.RuleNeverRan:
		return fmt.Sprintf("no test has decided the rule %q", b.GetRule())
	case b.GetKind() == triage.NoSteps:
		return "no test has taken a step"
	}
	return ""
}

// drawing returns the function that writes the result for people.
func (o *Options) drawing(all []standing) func(io.Writer, cli.Painter) {
	label := "Not judged without --expire-deadlines"
	if o.expireDeadlines {
		label = "Counted as missed"
	}
	return func(w io.Writer, p cli.Painter) {
		for _, s := range all {
			if len(all) > 1 {
				cli.Printf(w, "\n%s\n", p.Paint(cli.Header, "namespace "+s.namespace))
			}
			list := proto.CloneOf(s.list)
			list.BlindSpots = slices.DeleteFunc(list.BlindSpots, func(b *spexv1.BlindSpot) bool { return noteOf(b) != "" })
			view.DrawDeviations(w, p, list, view.ListStyle{ShowSpec: true, Final: true})
			for _, b := range s.list.GetBlindSpots() {
				if note := noteOf(b); note != "" {
					cli.Printf(w, "Note: %s: %s\n", b.GetSpec(), note)
				}
			}
			for _, open := range o.openDeadlines(s) {
				cli.Printf(w, "%s: %s\n", label, open.Text)
			}
		}
	}
}
