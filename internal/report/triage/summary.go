package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// summary returns the counts by state, the headline and the result of the gate. list has the deviations of req in all states. resp must
// already have Checked and its blind spots.
func (f ListInput) summary(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) *spexv1.DeviationSummary {
	s := &spexv1.DeviationSummary{}
	counts := map[string]*uint32{Back: &s.Back, Open: &s.Open, Known: &s.Known, Fixed: &s.Fixed}
	for _, d := range list {
		if *counts[d.State]++; d.Fails {
			s.Failing++
		}
	}
	s.Possible = uint32(len(PossibleDeviations(resp.BlindSpots)))
	var steps, instances, overdue uint64
	for _, c := range resp.Checked {
		steps, instances = steps+c.Steps, instances+c.Instances
		for _, n := range c.Overdue {
			overdue += n
		}
	}
	incomplete := Incomplete(resp)
	why := f.whyNothing(req, steps)
	s.NothingChecked = why != "" && len(list) == 0 && incomplete == nil

	line := stateCountsText(s)
	if len(req.GetKinds())+len(req.GetIds()) > 0 || req.GetRule() != "" || req.GetTransition() != nil {
		line += " of the selected kinds"
	}
	switch {
	case s.NothingChecked:
		line = "Nothing was checked: " + why
	case steps > 0 && req.GetSince() == nil && req.GetUntil() == nil:
		line += fmt.Sprintf(" in %s of %s", wording.Count(steps, "step"), wording.Count(instances, "instance"))
	case steps > 0:
		line += fmt.Sprintf(" in the %s of this time", wording.Count(steps, "step"))
	}
	if incomplete != nil {
		line = "The list is not complete: " + strings.ToLower(line[:1]) + line[1:]
	}
	clauses := append([]string{line}, blindSpotClauses(resp.BlindSpots, s.NothingChecked)...)
	if overdue > 0 {
		clauses = slices.Insert(clauses, 1, wording.Count(overdue, "instance")+" overdue now")
	}
	known := slices.DeleteFunc(slices.Clone(resp.MarkedBlindSpots), func(b *spexv1.BlindSpot) bool { return b.State != Known })
	if len(known) > 0 {
		clauses = append(clauses, "known: "+strings.Join(blindSpotClauses(known, false), ", "))
	}
	s.Headline = strings.Join(clauses, "; ")

	if s.NothingChecked {
		s.Gate = "nothing was checked: " + why // Decide takes the words from here
	}
	setGate(&spexv1.ListDeviationsResponse{Summary: s, Checked: resp.Checked, BlindSpots: resp.BlindSpots, MarkedBlindSpots: resp.MarkedBlindSpots})
	return s
}

// setGate says in the summary of a response why its gate fails.
func setGate(resp *spexv1.ListDeviationsResponse) {
	resp.Summary.Gate = Decide(WholeGate(), Scope{}, resp).Text()
	resp.Summary.UncheckedGate = Decide(Gates{Unchecked: true}, Scope{}, resp).Text()
}

// WithoutKind removes the blind spots of a kind from a response, and from its headline and its gates.
func WithoutKind(resp *spexv1.ListDeviationsResponse, kind string) {
	s := resp.Summary
	clauses := func() string {
		return strings.Join(slices.Insert(blindSpotClauses(resp.BlindSpots, s.NothingChecked), 0, ""), "; ")
	}
	before := clauses()
	resp.BlindSpots = slices.DeleteFunc(resp.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == kind })
	s.Headline = strings.Replace(s.Headline, before, clauses(), 1)
	setGate(resp)
}

// stateCountsText says how many deviations are in each state, as in "3 deviations (1 back, 2 more known)".
func stateCountsText(s *spexv1.DeviationSummary) string {
	line := wording.Count(s.Open+s.Back, "deviation")
	switch {
	case s.Open+s.Back+s.Known+s.Fixed == 0:
		return "No deviations"
	case s.Open+s.Back == 0:
		line = "No open deviations"
	}
	var others []string
	for _, c := range []struct {
		n     uint32
		words string
	}{{s.Back, "back"}, {s.Open + s.Back - s.Failing, "accepted by on_error"}, {s.Known, "more known"}, {s.Fixed, "more fixed"}} {
		if s.Open+s.Back == 0 {
			c.words = strings.TrimPrefix(c.words, "more ")
		}
		if c.n > 0 {
			others = append(others, fmt.Sprintf("%d %s", c.n, c.words))
		}
	}
	if len(others) > 0 {
		line += " (" + strings.Join(others, ", ") + ")"
	}
	return line
}

// whyNothing says why no step was checked, or returns "".
func (f ListInput) whyNothing(req *spexv1.ListDeviationsRequest, steps uint64) string {
	exists := false
	for _, s := range f.Specs {
		exists = exists || len(s.Versions) > 0
	}
	switch {
	case steps > 0:
		return ""
	case !exists && len(f.Others) > 0:
		return fmt.Sprintf("the namespace %q has no specification %q: %s", req.GetNamespace(), req.GetSpec(), wording.Instead(req.GetSpec(), f.Others))
	case !exists:
		return fmt.Sprintf("the namespace %q has no specification: see 'spex namespaces'", req.GetNamespace())
	case req.GetSince() != nil || req.GetUntil() != nil:
		return "no step came in this time"
	}
	return "no step has come yet"
}

// blindSpotClauses summarises blind spots in one short clause for each kind, such as "2 steps refused". If nothingChecked is set, it leaves
// out the kind NoSteps, since the headline already says so.
func blindSpotClauses(spots []*spexv1.BlindSpot, nothingChecked bool) (clauses []string) {
	if n := len(PossibleDeviations(spots)); n > 0 {
		clauses = append(clauses, wording.Count(n, "possible deviation"))
	}
	var kinds []string
	of := map[string][]*spexv1.BlindSpot{}
	for _, b := range spots {
		if b.Kind == Input {
			clauses = append(clauses, b.Title)
		}
		if b.Possible != nil || b.Kind == Input {
			continue
		}
		if of[b.Kind] = append(of[b.Kind], b); len(of[b.Kind]) == 1 && !(nothingChecked && b.Kind == NoSteps) {
			kinds = append(kinds, b.Kind)
		}
	}
	for _, kind := range kinds {
		var count uint64
		for _, b := range of[kind] {
			count += b.Count
		}
		n, g := len(of[kind]), guides[kind]
		clause := strings.NewReplacer(
			"{amount}", wording.Count(count, g.unit), "{rules}", wording.Count(n, "rule"), "{columns}", wording.Count(n, "other column"),
			"{specifications}", wording.Count(n, "specification"), "{since}", sinceText(of[kind]...),
		).Replace(cmp.Or(g.clause, guides[Truncated].clause))
		ofRecords := slices.ContainsFunc(of[kind], func(b *spexv1.BlindSpot) bool { return b.Reason != RivalColumn })
		if kind == SourceLost && !ofRecords {
			clause = "another column would change the result of a replay"
		}
		clauses = append(clauses, clause)
	}
	return clauses
}
