package instance

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has the history of an instance whose steps encode rows, with one line for each transaction.

// foldsOf returns the transactions of a history by each of their steps. It leaves out one of which a page has only a part.
func foldsOf(steps []*spexv1.Step) map[uint64]*spexv1.Fold {
	has := map[uint64]bool{}
	for _, s := range steps {
		has[s.GetSeq()] = true
	}
	folds := map[uint64]*spexv1.Fold{}
	for _, s := range steps {
		seqs := s.GetFold().GetSeqs()
		if slices.ContainsFunc(seqs, func(seq uint64) bool { return !has[seq] }) {
			continue
		}
		for _, seq := range seqs {
			folds[seq] = s.GetFold()
		}
	}
	return folds
}

// historyToJSON converts steps, and puts them into the order in which they happened.
func historyToJSON(steps []*spexv1.Step) []stepJSON {
	folds := foldsOf(steps)
	history := []stepJSON{}
	for _, s := range steps {
		step := stepToJSON(s)
		step.fold = folds[step.Seq]
		history = append(history, step)
	}
	sortByPlace(history)
	return history
}

// drawTransactions writes a history without the steps that are set aside. A step outside the transactions has a line of its own.
func drawTransactions(w io.Writer, p cli.Painter, history []stepJSON) {
	t := cli.NewTable("SEQ", "TIME", "CONFORMANCE", "CHANGES")
	for len(history) > 0 {
		first := history[0]
		n := 1
		for first.fold != nil && n < len(history) && history[n].fold == first.fold {
			n++
		}
		steps := history[:n]
		history = history[n:]
		last := slices.MaxFunc(steps, func(a, b stepJSON) int { return cmp.Compare(a.Place, b.Place) })
		at := view.Happened(last.EventTime, last.Time) // a child row may have a time of its own
		if first.fold == nil {
			t.Row(fmt.Sprint(first.Seq), at, stepsCell(first.Conformance, first), showAction(first.Action, first.Kind)+" → "+first.State)
			view.AddNotes(t, first.notes()...)
			continue
		}
		seqs := fmt.Sprint(first.Seq)
		if len(steps) > 1 {
			seqs = fmt.Sprintf("%d-%d", slices.Min(first.fold.Seqs), slices.Max(first.fold.Seqs))
		}
		t.Row(seqs, at, stepsCell(first.fold.Conformance, steps...), strings.Join(first.fold.Changes, "; "))
		view.AddNotes(t, transactionNotes(steps)...)
	}
	t.Write(w, p)
}

// transactionNotes returns what was found at the steps of a transaction, and then where it came from. Most transactions have no notes.
func transactionNotes(steps []stepJSON) (notes []string) {
	add := func(note string) {
		note = strings.TrimSpace(note)
		if note != "" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	for _, s := range steps {
		why := s.Explanation
		for _, f := range s.Findings {
			why = strings.Replace(why, f.Explanation, "", 1)
		}
		if s.Origin == nil || len(notes) == 0 { // all steps in an unknown state are forbidden for the same reason
			add(why)
		}
		for _, f := range s.Findings {
			add(f.Headline())
			add(view.WithCauses(f.Explanation, f))
		}
		add(s.timeoutNote())
		for _, note := range s.possibleNotes() {
			add(note)
		}
	}
	for _, s := range steps {
		if len(notes) > 0 || !s.fold.InOrder {
			add(s.ShowProvenance())
		}
		if !s.fold.InOrder {
			for _, note := range s.orderNotes() {
				add(note)
			}
		}
	}
	return notes
}
