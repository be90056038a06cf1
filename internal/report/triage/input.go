package triage

import (
	"strings"

	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// InputSpot returns an open blind spot of the kind Input. reason tells it from the others of its specification, and title is its clause
// in the headline too.
func InputSpot(spec, reason, title, advice string) *spexv1.BlindSpot {
	return &spexv1.BlindSpot{
		Id: ledger.IDOf(spec, Input, "", "", reason), Kind: Input, Spec: spec, Reason: reason, State: Open,
		Title: title, Text: "Not checked: " + title + ".", Advice: advice, Remedy: advice, Task: taskReport, Group: groupSource,
	}
}

// AddInput adds a blind spot of the kind Input to a response, and to its headline and its gate. It must be open or known.
func AddInput(resp *spexv1.ListDeviationsResponse, b *spexv1.BlindSpot) {
	s := resp.Summary
	open, known, anyKnown := strings.Cut(s.Headline, knownClauses)
	switch {
	case b.State == Known && anyKnown:
		s.Headline += ", " + b.Title
	case b.State == Known:
		s.Headline += knownClauses + b.Title
	case anyKnown:
		s.Headline = open + "; " + b.Title + knownClauses + known
	default:
		s.Headline += "; " + b.Title
	}
	if b.State == Known {
		resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, b)
		return
	}
	resp.BlindSpots = append(resp.BlindSpots, b)
	setGate(resp)
}

// knownClauses stands in a headline before the clauses of the blind spots that are known.
const knownClauses = "; known: "
