package view

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var stateStyles = map[string]cli.Style{triage.Back: cli.Bad, triage.Open: cli.Warn, triage.Fixed: cli.Good}

// ListStyle says how DrawDeviations writes a list.
type ListStyle struct {
	// ShowSpec adds a column for the specification.
	ShowSpec bool
	// Final is set if the node ends with the command. No later command can show the details of an entry then, so the list has them.
	Final bool
}

// DrawDeviations writes the deviations, what was not checked, and the line that sums up both.
func DrawDeviations(w io.Writer, p cli.Painter, resp *spexv1.ListDeviationsResponse, style ListStyle) {
	if len(resp.GetList()) > 0 {
		header := []string{"DEVIATION", "ID", "STATE", "COUNT", "SPEC", "LAST TIME"}
		if !style.ShowSpec {
			header = slices.Delete(header, 4, 5)
		}
		t := cli.NewTable(header...)
		t.Fit = p.Width
		for _, d := range resp.GetList() {
			row := []any{triage.Caption(d), d.GetId(), cli.Cell{Text: d.GetState(), Style: stateStyles[d.GetState()]}, d.GetCount(), cmp.Or(d.GetSpec(), "-"), showLast(d)}
			if !style.ShowSpec {
				row = slices.Delete(row, 4, 5)
			}
			t.Row(row...)
			if d.GetState() == triage.Open || d.GetState() == triage.Back {
				AddNotes(t, DeviationNotes(d, resp)...)
			} else if c := Consequences(d); c.Count > 0 && d.GetState() == triage.Known { // they are quiet with it
				t.Note(c.String())
			}
			AddNotes(t, ShowTriage(d))
		}
		t.Write(w, p)
		cli.Println(w, "")
	}
	drawBlindSpots(w, p, resp, style)
	cli.Println(w, Headline(resp))
}

func showLast(d *spexv1.DeviationInfo) string {
	if d.GetLastTime() == nil {
		return "unknown"
	}
	return cli.ShowSecond(Happened(TimeJSON(d.GetLastEventTime()), TimeJSON(d.GetLastTime())))
}

// DeviationNotes returns why a deviation is listed, and who had it. Some may be empty.
func DeviationNotes(d *spexv1.DeviationInfo, resp *spexv1.ListDeviationsResponse) []string {
	notes := []string{d.GetExplanation()}
	if d.GetRunViolation().GetWhileLearning() {
		notes = append(notes, "the model was learning, and has learned the step")
	}
	if c := Consequences(d); c.Count > 0 {
		notes = append(notes, c.String())
	}
	switch first := Happened(TimeJSON(d.GetFirstEventTime()), TimeJSON(d.GetFirstTime())); {
	case d.GetCount() > 1 && d.GetFirstInstance() != "" && d.GetFirstInstance() != d.GetLastInstance():
		notes = append(notes, fmt.Sprintf("first by %s at %s, last by %s", d.GetFirstInstance(), cli.ShowSecond(first), d.GetLastInstance()))
	case d.GetLastInstance() != "" && (d.GetKind() == triage.Step || d.GetKind() == triage.Lost): // the other explanations name it
		notes = append(notes, "by "+d.GetLastInstance())
	}
	notes = append(notes, ShowArrival(TimeJSON(d.GetLastEventTime()), TimeJSON(d.GetLastTime()), triage.MissesDeadline(d)))
	if n := d.GetWithdrawn(); n > 0 {
		notes = append(notes, fmt.Sprintf("not counted: %d withdrawn", n))
	}
	for _, c := range resp.GetChecked() {
		if c.GetSpec() == d.GetSpec() && d.GetSpecVersion() != 0 && c.GetSpecVersion() != d.GetSpecVersion() {
			notes = append(notes, fmt.Sprintf("last in version %d, which is not the newest", d.GetSpecVersion()))
		}
	}
	if d.GetAdvice() != "" {
		notes = append(notes, d.GetAdvice())
	}
	return notes
}

// ShowTriage says who decided what about a deviation, or returns "".
func ShowTriage(d *spexv1.DeviationInfo) string {
	t := d.GetTriage()
	var parts []string
	if t.GetState() != "" {
		parts = append(parts, showDecision(d))
	}
	if t.GetReleaseUnseen() {
		parts = append(parts, "no step of release "+t.GetRelease()+" has arrived yet")
	}
	if t.GetAssignedTime() != nil && t.GetOwner() != "" {
		parts = append(parts, "assigned to "+t.GetOwner()+showAuthor(t.GetAssignedBy()))
	}
	return strings.Join(parts, "; ")
}

// showAuthor names the caller who did something, if the cluster knows its callers.
func showAuthor(principal string) string {
	if principal == "" || principal == guard.Anonymous {
		return ""
	}
	return " by " + principal
}

func showDecision(d *spexv1.DeviationInfo) string {
	t := d.GetTriage()
	text := "marked " + t.GetState()
	if t.GetRelease() != "" {
		text += " in release " + t.GetRelease()
	}
	text += showAuthor(t.GetPrincipal()) + " at " + cli.ShowSecond(t.GetTime().AsTime())
	if t.GetByVersion() != 0 {
		text = fmt.Sprintf("allowed since version %d", t.GetByVersion())
	}
	if t.GetUntil() != nil {
		text += " until " + cli.ShowSecond(t.GetUntil().AsTime())
	}
	if t.GetOwner() != "" && t.GetAssignedTime() == nil {
		text += " for " + t.GetOwner()
	}
	if t.GetNote() != "" {
		text += ": " + t.GetNote()
	}
	if d.GetState() == triage.Back && t.GetByVersion() != 0 {
		text += ", but an instance of an older version has done it since then"
	} else if t.GetBackInRelease() != "" {
		text = "it has happened in release " + t.GetBackInRelease() + ", although it was " + text
	} else if d.GetState() == triage.Back {
		text = "it has happened again since it was " + text
	}
	return text
}

// Headline returns the line that sums up a list, as a sentence.
func Headline(resp *spexv1.ListDeviationsResponse) string {
	line := resp.GetSummary().GetHeadline()
	if strings.HasSuffix(line, "?") {
		return line
	}
	return line + "."
}
