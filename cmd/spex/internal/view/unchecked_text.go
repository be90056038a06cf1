package view

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// drawBlindSpots writes possible deviations and what else was not checked as one table, with a part for each task.
func drawBlindSpots(w io.Writer, p cli.Painter, resp *spexv1.ListDeviationsResponse, style ListStyle) {
	spots := slices.DeleteFunc(triage.AllBlindSpots(resp), func(b *spexv1.BlindSpot) bool {
		return b.GetKind() == triage.NoSteps && resp.GetSummary().GetNothingChecked() // the headline says so
	})
	if len(spots) == 0 {
		return
	}
	slices.SortStableFunc(spots, compareBlindSpots)
	header := []string{"WHAT", "ID", "STATE", "HOW MANY", "SPEC", "SINCE"}
	if !style.ShowSpec {
		header = slices.Delete(header, 4, 5)
	}
	t := cli.NewTable(header...)
	t.Fit = p.Width
	for i, b := range spots {
		if i == 0 || taskIndex(b) != taskIndex(spots[i-1]) {
			t.Section(p.Paint(cli.Header, strings.TrimSuffix("NOT CHECKED: "+triage.Heading(b.GetTask()), ": ")))
		}
		state := cli.Cell{Text: b.GetState(), Style: stateStyles[b.GetState()]}
		if b.GetNote() && b.GetState() != triage.Known {
			state = cli.Cell{Text: "note"}
		}
		row := []any{b.GetTitle(), b.GetId(), state, triage.Amount(b), b.GetSpec(), ShowSince(b)}
		if !style.ShowSpec {
			row = slices.Delete(row, 4, 5)
		}
		t.Row(row...)
		AddNotes(t, blindSpotNotes(b, style)...)
	}
	t.Write(w, p)
	cli.Println(w, "")
	if !style.Final && spots[0].GetId() != "" {
		cli.Printf(w, "'spex deviations ID' has the details of an entry, and says how to mark it.\n\n")
	}
}

// taskIndex returns the position of a blind spot's task in a list. A task of a later release comes last.
func taskIndex(b *spexv1.BlindSpot) int {
	tasks := triage.Tasks()
	if i := slices.IndexFunc(tasks, func(t triage.Task) bool { return t.Name == b.GetTask() }); i >= 0 {
		return i
	}
	return len(tasks)
}

// compareBlindSpots orders blind spots by their tasks, then the worst state first, and then possible deviations before the others.
func compareBlindSpots(a, b *spexv1.BlindSpot) int {
	state := func(b *spexv1.BlindSpot) int { return slices.Index(triage.States(), b.GetState()) }
	rank := func(b *spexv1.BlindSpot) int {
		if IsPossible(b) {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(taskIndex(a), taskIndex(b)), cmp.Compare(state(a), state(b)), cmp.Compare(rank(a), rank(b)))
}

// blindSpotNotes returns the lines below the row of a blind spot. Some may be empty.
func blindSpotNotes(b *spexv1.BlindSpot, style ListStyle) []string {
	decision := ShowTriage(triage.AsDeviation(b))
	isSettled := b.GetState() == triage.Known || b.GetState() == triage.Fixed
	if isSettled && decision != "" {
		return []string{decision}
	}
	hasNoPage := style.Final || b.GetId() == "" // the oldest servers give a blind spot no id
	if hasNoPage && b.GetKind() != triage.Input {
		return append(BlindSpotDetails(b), b.GetAdvice(), decision)
	}
	return []string{triage.Evidence(b), b.GetAdvice(), decision}
}

// BlindSpotDetails returns all that Spex can say about what was not checked, and about its newest case. Some notes may be empty.
func BlindSpotDetails(b *spexv1.BlindSpot) []string {
	if IsPossible(b) {
		return []string{b.GetExample().GetExplanation(), b.GetPossible().GetWhy()}
	}
	return []string{b.GetText(), b.GetExample().GetExplanation()}
}

// ShowSince says since when a blind spot exists, or returns "". If the time of its first case is lost, it gives the oldest time that is
// known.
func ShowSince(b *spexv1.BlindSpot) string {
	const layout = "2006-01-02 15:04Z"
	if first := b.GetFirstTime(); first != nil {
		return first.AsTime().Format(layout)
	}
	oldest := b.GetLastTime()
	if cases := b.GetOccurrences(); len(cases) > 0 {
		oldest = cases[len(cases)-1].GetTime()
	}
	if oldest == nil {
		return ""
	}
	return "before " + oldest.AsTime().Add(time.Minute).Format(layout)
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
