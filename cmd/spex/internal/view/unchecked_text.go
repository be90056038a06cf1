package view

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// drawBlindSpots writes what was not checked, apart from possible deviations, grouped by what there is to do.
func drawBlindSpots(w io.Writer, p cli.Painter, resp *spexv1.ListDeviationsResponse) {
	draw := func(heading string, spots []*spexv1.BlindSpot) {
		if len(spots) == 0 {
			return
		}
		t := cli.NewTable(heading)
		for _, b := range spots {
			t.Row(BlindSpotTitle(b))
			AddNotes(t, BlindSpotNotes(b)...)
		}
		t.Write(w, p)
		cli.Println(w, "")
	}
	groups := map[string][]*spexv1.BlindSpot{}
	for _, b := range slices.DeleteFunc(slices.Clone(resp.GetBlindSpots()), IsPossible) {
		if b.GetKind() == triage.NoSteps && resp.GetSummary().GetNothingChecked() { // the last line says so
			continue
		}
		name := b.GetTask()
		if !slices.ContainsFunc(triage.Tasks(), func(g triage.Task) bool { return g.Name == name }) { // of another release
			name = ""
		}
		groups[name] = append(groups[name], b)
	}
	for _, g := range triage.Tasks() {
		draw("NOT CHECKED: "+g.Heading, groups[g.Name])
	}
	draw("NOT CHECKED", groups[""])
	var rollouts, marked []*spexv1.BlindSpot
	for _, b := range slices.DeleteFunc(slices.Clone(resp.GetMarkedBlindSpots()), IsPossible) {
		if b.GetKind() == triage.Rollout {
			rollouts = append(rollouts, b)
		} else {
			marked = append(marked, b)
		}
	}
	draw("OPEN ROLLOUTS", rollouts)
	draw("NOT CHECKED: nothing to do", marked)
	if slices.ContainsFunc(resp.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return len(b.GetMarks()) > 0 }) {
		cli.Printf(w, "'spex deviations ID' shows the instances of a line, and how to mark it.\n\n")
	}
}

// BlindSpotTitle says in one line what was not checked. A server of an earlier release gives it no id and no state.
func BlindSpotTitle(b *spexv1.BlindSpot) string {
	return strings.TrimSpace(fmt.Sprintf("%s  %s  %s%s", b.GetId(), b.GetState(), strings.TrimPrefix(b.GetSpec()+": ", ": "), b.GetText()))
}

// BlindSpotNotes returns an example of what was not checked, and what clears it or has cleared it. Some may be empty.
func BlindSpotNotes(b *spexv1.BlindSpot) []string {
	decision := ShowTriage(triage.AsDeviation(b))
	if b.GetState() == triage.Known || b.GetState() == triage.Fixed {
		return []string{cmp.Or(decision, b.GetRemedy())}
	}
	remedy := b.GetRemedy()
	if b.GetInstances() > 0 {
		remedy = fmt.Sprintf("In doubt now: %s. %s", cli.Plural(b.GetInstances(), "instance"), remedy)
	}
	return []string{b.GetExample().GetExplanation(), remedy, decision}
}

// DrawAccounts writes what became of the records and requests of each reporter.
func DrawAccounts(w io.Writer, p cli.Painter, accounts []*spexv1.Account) {
	if len(accounts) == 0 {
		return
	}
	t := cli.NewTable("SPEC", "REPORTER", "RECEIVED", "JUDGED", "IGNORED", "UNCHECKED")
	for _, a := range accounts {
		t.Row(cmp.Or(a.GetSpec(), "(any)"), a.GetReporter(), a.GetReceived(), a.GetJudged(), a.GetIgnored(), a.GetUnchecked())
		AddNotes(t, showReasons("ignored", a.GetIgnoredReasons()), showReasons("unchecked", a.GetUncheckedReasons()))
	}
	cli.Println(w, "")
	t.Write(w, p)
}

func showReasons(what string, counts map[string]uint64) string {
	if len(counts) == 0 {
		return ""
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s", counts[reason], reason))
	}
	return what + ": " + strings.Join(parts, ", ")
}
