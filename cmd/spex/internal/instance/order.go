package instance

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has what a history shows of steps that arrived in another order than they happened.

// kindSetAside is the kind of a step that Spex had derived, and that did not happen.
const kindSetAside = "set_aside"

// revisionJSON says what a step was before a late step changed its result.
type revisionJSON struct {
	Time        view.JSONTime       `json:"time"`         // when the result last changed
	Conformance string              `json:"conformance"`  // the conformance that the step had at first
	Transition  view.TransitionJSON `json:"transition"`   // the transition that it had at first
	BrokenRules []string            `json:"broken_rules"` // the rules that it broke at first
}

func revisionToJSON(r *typesv1.Revision) *revisionJSON {
	if r == nil {
		return nil
	}
	return &revisionJSON{
		Time: view.TimeJSON(r.GetTime()), Conformance: r.GetConformance(), Transition: view.TransitionToJSON(r.GetTransition()),
		BrokenRules: append([]string{}, r.GetBrokenRules()...),
	}
}

// atFirst says how the step was judged at first. A broken rule makes a step forbidden even if its transition is allowed.
func (r *revisionJSON) atFirst() string {
	text := fmt.Sprintf("was %s as %s", r.Conformance, r.Transition.Show())
	switch len(r.BrokenRules) {
	case 0:
		return text
	case 1:
		return text + ", and broke rule " + wording.List(r.BrokenRules, "and")
	}
	return text + ", and broke rules " + wording.List(r.BrokenRules, "and")
}

// sortByPlace puts steps into the order in which they happened.
func sortByPlace(steps []stepJSON) {
	slices.SortFunc(steps, func(a, b stepJSON) int { return cmp.Or(cmp.Compare(a.Place, b.Place), cmp.Compare(a.Seq, b.Seq)) })
}

// orderNotes says where a step came from, and how it came to its place.
func (s stepJSON) orderNotes() (notes []string) {
	if from := s.ShowProvenance(); from != "" {
		notes = append(notes, from)
	}
	cause := "after a late step"
	if s.fold.GetInOrder() {
		cause = "with the rest of its transaction"
	} else if s.Late {
		notes = append(notes, "arrived late, at "+cli.ShowSecond(s.Time.Time()))
	}
	if s.ToldTwice {
		notes = append(notes, "told by a program and by a source")
	}
	if r := s.Revision; r != nil {
		notes = append(notes, fmt.Sprintf("revised at %s, %s: %s", cli.ShowSecond(r.Time.Time()), cause, r.atFirst()))
	}
	return notes
}

// drawSetAside names the steps that the table of a history leaves out.
func drawSetAside(w io.Writer, history []stepJSON) {
	var seqs []uint64
	for _, s := range history {
		if s.Kind == kindSetAside {
			seqs = append(seqs, s.Seq)
		}
	}
	if len(seqs) > 0 {
		cli.Printf(w, "Left out: %s, which Spex had inferred before a late step arrived.\n", showSeqs(seqs))
	}
}

// showSeqs names steps by their numbers.
func showSeqs(seqs []uint64) string {
	numbers := cli.MapSlice(slices.Sorted(slices.Values(seqs)), func(seq uint64) string { return fmt.Sprint(seq) })
	if len(numbers) == 1 {
		return "step " + numbers[0]
	}
	return "steps " + strings.Join(numbers, ", ")
}
