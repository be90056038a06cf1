package logs

import (
	"cmp"
	"context"
	"io"
	"slices"
	"sync"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
)

// replayRuleJSON is what a rule found in the cases of a replay.
type replayRuleJSON struct {
	Name      string `json:"name"`      // the name of the rule
	Broken    int64  `json:"broken"`    // cases in which a step broke it
	Overdue   int64  `json:"overdue"`   // cases that missed its deadline
	Unchecked int64  `json:"unchecked"` // cases in which it could not be checked
	// violation and gap explain one finding each.
	violation, gap string
}

// replayFindings collects what rules and timeouts found.
type replayFindings struct {
	timeouts problemList
	// version is the newest one of the specification.
	version uint64

	mu    sync.Mutex // guards the fields below while cases are played
	rules []*replayRuleJSON
	// cut counts the cases whose history lacks their first steps.
	cut int
	// older counts the cases whose instances have another version, by that version.
	older map[uint64]int64
}

func (f *replayFindings) ruleLocked(name string) *replayRuleJSON {
	i := slices.IndexFunc(f.rules, func(r *replayRuleJSON) bool { return r.Name == name })
	if i < 0 { // an earlier replay began the instance with another version
		i, f.rules = len(f.rules), append(f.rules, &replayRuleJSON{Name: name})
	}
	return f.rules[i]
}

// read adds the findings about a case that was played. Responses do not have them all: a missed deadline belongs to the
// step that opened it.
func (f *replayFindings) read(ctx context.Context, c *client.Client, id string) error {
	for token := ""; ; {
		page, err := c.HistoryPage(ctx, id, token, client.PageSize(client.MaxPage))
		if err != nil {
			return err
		}
		if token == "" {
			f.addInstance(page.GetInstance(), page.GetFirstKeptSeq() > 1)
		}
		for _, step := range page.GetSteps() {
			for _, found := range step.GetFindings() {
				f.add(found)
			}
		}
		if token = page.GetNextPageToken(); token == "" {
			return nil
		}
	}
}

func (f *replayFindings) addInstance(in *client.Instance, cut bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range in.GetBrokenRules() {
		f.ruleLocked(name).Broken++
	}
	for _, name := range in.GetOverdueRules() {
		f.ruleLocked(name).Overdue++
	}
	for _, name := range in.GetUncheckedRules() {
		f.ruleLocked(name).Unchecked++
	}
	if version := in.GetSpecVersion(); version != f.version {
		if f.older == nil {
			f.older = map[uint64]int64{}
		}
		f.older[version]++
	}
	if cut {
		f.cut++
	}
}

func (f *replayFindings) add(found *client.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	why := found.GetExplanation()
	keep := func(example *string) { *example = min(cmp.Or(*example, why), why) } // the same one in every run
	switch {
	case found.GetWithdrawn():
	case found.GetKind() == client.ReportTimeout:
		f.timeouts.add("timeout: " + why)
	case found.GetRule() == "": // a possible deviation, which the list has
	case found.GetKind() == client.ReportRuleUnchecked:
		keep(&f.ruleLocked(found.GetRule()).gap)
	default:
		keep(&f.ruleLocked(found.GetRule()).violation)
	}
}

// countOlder counts the cases of other versions as unchecked for the rules that these lack or have in another form. It returns the
// number of cases that the newest version has not judged.
func (r *replayer) countOlder(ctx context.Context) (cases int64) {
	for version, n := range r.findings.older {
		old, _, _ := r.client.GetSpecification(ctx, r.spec, version) // without it, all rules count as other ones
		for _, rule := range r.definition.GetRules() {
			if !triage.HasRule(old, rule) {
				found := r.findings.ruleLocked(rule.GetName())
				found.Unchecked += n
				found.gap = "Instances of an earlier replay have another version of the specification, without this rule."
			}
		}
		if triage.Lacks(old, r.definition) {
			cases += n
		}
	}
	return cases
}

// noteTimeouts names the first timeouts.
func (f *replayFindings) noteTimeouts(a *cli.App) {
	for _, text := range f.timeouts.list() {
		a.Notef("%s", text)
	}
	if hidden := f.timeouts.hidden(); hidden > 0 {
		a.Notef("... and %s", cli.Plural(hidden, "more timeout"))
	}
	if f.cut > 0 {
		a.Warnf("the summary lacks the timeouts early in %s with more steps than history_limit: see 'spex watch --from oldest --kind timeout'", cli.Plural(f.cut, "instance"))
	}
}

func drawReplayRules(w io.Writer, p cli.Painter, rules []replayRuleJSON, below view.Standing) {
	if len(rules) == 0 {
		return
	}
	t := cli.NewTable("INSTANCES BY RULE", "BROKEN", "OVERDUE", "UNCHECKED")
	t.Fit, t.Right[1], t.Right[2], t.Right[3] = p.Width, true, true, true
	for _, r := range rules {
		t.Row(r.Name, view.CountCell(r.Broken, cli.Bad), view.CountCell(r.Overdue, cli.Bad), view.CountCell(r.Unchecked, cli.Warn))
		if !below.Explains(r.violation) {
			view.AddNotes(t, r.violation)
		}
		view.AddNotes(t, r.gap)
	}
	cli.Println(w, "")
	t.Write(w, p)
}
