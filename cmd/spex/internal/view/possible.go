package view

import (
	"io"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// PossibleJSON is a fault that an instance has by the versions and times of its steps, and that the evidence does not prove.
type PossibleJSON struct {
	ID          string          `json:"id"`             // for `spex deviations` and `spex deviations mark`
	Title       string          `json:"title"`          // what may deviate
	Kind        string          `json:"kind"`           // `deviation`, `rule_broken`, `rule_overdue` or `timeout`; empty for those that had no room for a name
	Transition  *TransitionJSON `json:"transition"`     // null for a rule; for a timeout, it has only `from`
	Rule        string          `json:"rule"`           // empty unless it is about a rule
	Reason      string          `json:"reason"`         // `close_steps`, `same_version`, `two_reporters`, `clocks`, `source_clock`, `search_limit`, or the reason of a missing step
	Explanation string          `json:"explanation"`    // the fault, in the sentence that a proved deviation has; empty if that is not known
	Why         string          `json:"why"`            // why it is not proved, in a sentence
	Remedy      string          `json:"remedy"`         // what would decide it
	Seqs        []uint64        `json:"seqs,omitempty"` // only for an instance: the first step at fault, and the newest ones
}

// PossibleToJSON converts a possible deviation.
func PossibleToJSON(p *client.PossibleDeviation) PossibleJSON {
	out := PossibleJSON{
		ID: p.GetId(), Title: p.GetTitle(), Rule: p.GetRule(), Reason: p.GetReason(), Why: p.GetWhy(), Remedy: p.GetRemedy(), Seqs: p.GetSeqs(),
		Explanation: p.GetExplanation(),
	}
	if p.GetKind() != 0 {
		out.Kind = KindName(p.GetKind())
	}
	if t := p.GetTransition(); t != nil {
		out.Transition = new(TransitionToJSON(t))
	}
	return out
}

// Caption names the possible deviation among findings of other kinds.
func (p PossibleJSON) Caption() string { return "possible deviation: " + p.Title }

// Notes returns what a history shows at a step that is at fault.
func (p PossibleJSON) Notes() []string {
	if p.Explanation == "" {
		return []string{p.Caption(), p.Why, p.Remedy}
	}
	return []string{p.Caption(), p.Explanation, p.Why, p.Remedy}
}

// IsPossible reports whether a line of what was not checked is a possible deviation.
func IsPossible(b *spexv1.BlindSpot) bool { return b.GetPossible() != nil }

// drawPossible writes the possible deviations of a list, those that are open or back first.
func drawPossible(w io.Writer, p cli.Painter, resp *spexv1.ListDeviationsResponse, showSpec bool) {
	lines := triage.PossibleDeviations(triage.AllBlindSpots(resp))
	if len(lines) == 0 {
		return
	}
	header := []string{"POSSIBLE DEVIATIONS", "ID", "STATE", "INSTANCES"}
	if showSpec {
		header = append(header, "SPEC")
	}
	t := cli.NewTable(header...)
	t.Fit = p.Width
	for _, b := range lines {
		row := []any{b.GetPossible().GetTitle(), b.GetId(), cli.Cell{Text: b.GetState(), Style: stateStyles[b.GetState()]}, b.GetCount(), b.GetSpec()}
		t.Row(row[:len(header)]...)
		AddNotes(t, possibleNotes(b)...)
	}
	t.Write(w, p)
	cli.Println(w, "")
}

// possibleNotes says why a line is not proved, and what would decide it; or what has settled it. Some notes may be empty.
func possibleNotes(b *spexv1.BlindSpot) []string {
	if b.GetState() == triage.Known || b.GetState() == triage.Fixed {
		return BlindSpotNotes(b)
	}
	return []string{b.GetPossible().GetWhy(), b.GetPossible().GetRemedy(), b.GetExample().GetExplanation(), ShowTriage(triage.AsDeviation(b))}
}
