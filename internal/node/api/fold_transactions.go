package api

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/internal/verdict/rules"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file condenses the history of an instance whose steps encode changes of database rows; see package rowsteps. The steps of each
// database transaction become one entry, a fold, which says in words what the transaction changed.

// transactionFolder describes the transactions of one instance, in the order in which they happened. It remembers the instance's rows from
// one transaction to the next, so that it can say what each has changed.
type transactionFolder struct {
	rules *rules.Set
	// hasAllSteps reports whether the history has every step with an action.
	hasAllSteps func(action string) bool
	// columns has the latest data of each action that carries the columns of the instance's own row.
	columns map[string]rules.Data
	// selections has the child rows seen so far, by the name under which they count.
	selections map[string]*rowSelection
}

// foldTransactions returns the folds of an instance's history, keyed by the sequence number of each of their steps. It does not set their Conformance.
// whole reports whether the history has every step with an action. A step without a transaction is in no fold.
func foldTransactions(story impact.Story, whole func(action string) bool) map[uint64]*spexv1.Fold {
	f := transactionFolder{rules: story.Rules, hasAllSteps: whole, columns: map[string]rules.Data{}, selections: map[string]*rowSelection{}}
	folds := map[uint64]*spexv1.Fold{}
	var newest uint64 // the highest sequence number so far
	for rest := story.Steps; len(rest) > 0; {
		steps := rest[:transactionLength(rest)]
		rest = rest[len(steps):]
		if isGap(steps[0]) {
			clear(f.columns)
			clear(f.selections)
			f.hasAllSteps = func(string) bool { return false }
		}
		fold := &spexv1.Fold{Changes: f.changes(steps)}
		for _, st := range steps {
			fold.Seqs = append(fold.Seqs, st.Seq)
		}
		lowest, highest := slices.Min(fold.Seqs), slices.Max(fold.Seqs)
		fold.InOrder = newest < lowest && !slices.ContainsFunc(rest, func(st impact.Step) bool { return st.Seq < highest })
		newest = max(newest, highest)
		if transactionOf(steps[0]) == "" {
			continue
		}
		for _, seq := range fold.Seqs {
			folds[seq] = fold
		}
	}
	return folds
}

// isGap reports whether a step stands for steps that nobody has seen.
func isGap(st impact.Step) bool { return st.Action == spec.Resync || st.Action == spec.Missed }

// transactionOf returns the id of the database transaction of a step, or "" if the step has none, or is a gap or an adoption.
func transactionOf(st impact.Step) string {
	if isGap(st) || st.Adopted {
		return ""
	}
	return st.Stamp.Fields().Transaction
}

// transactionLength returns how many steps at the beginning of steps belong to the same transaction. It is at least 1.
func transactionLength(steps []impact.Step) int {
	id := transactionOf(steps[0])
	n := 1
	for id != "" && n < len(steps) && transactionOf(steps[n]) == id {
		n++
	}
	return n
}

// changes returns in words what the steps of one transaction have changed: the state, columns and child rows. It also updates the rows that
// f remembers.
func (f *transactionFolder) changes(steps []impact.Step) []string {
	earlier := maps.Clone(f.columns)
	var others, touched, edits []string
	// The steps have arrived in the order of the database, whichever order the specification prefers.
	for _, st := range slices.SortedFunc(slices.Values(steps), func(a, b impact.Step) int { return cmp.Compare(a.Seq, b.Seq) }) {
		switch m := f.rules.Encoding()[st.Action]; m.Kind {
		case rowsteps.Row:
			f.columns[st.Action] = st.Data
		case rowsteps.Add, rowsteps.Remove:
			f.selection(m.Name).record(m.Kind, st.Data)
			touched = appendNew(touched, m.Name)
		case rowsteps.Status:
			others = append(others, m.Name+" "+shown(m.From)+arrow+shown(m.To))
		case rowsteps.Edit:
			edits = appendNew(edits, m.Name+" changed")
		case rowsteps.Other:
			if !st.Inferred && st.From != "" {
				others = append(others, steptext.Label(st.Action)+bracketed(differences("", st.Data)))
			} else if st.Data != "" {
				others = append(others, strings.Join(differences("", st.Data), ", "))
			}
		}
	}
	changes := append(statePath(steps), others...)
	for _, action := range slices.Backward(slices.Sorted(maps.Keys(f.columns))) {
		if list := differences(earlier[action], f.columns[action], rowsteps.StateField); len(list) > 0 {
			changes = append(changes, strings.Join(list, ", "))
		}
	}
	for _, name := range touched {
		changes = append(changes, f.selections[name].endTransaction())
	}
	switch {
	case len(changes) > 0:
		return changes
	case len(edits) > 0:
		return edits
	}
	return []string{"no change that rules read"}
}

const arrow = " → "

// statePath returns the path of the steps through the states as one text, such as "unpaid → paid", or nil if they have stayed in one state.
func statePath(steps []impact.Step) []string {
	way := []string{steps[0].From}
	for _, st := range steps {
		way = append(way, st.To)
	}
	switch way = slices.Compact(way); {
	case len(way) == 1:
		return nil
	case way[0] == "":
		return []string{"begins in " + strings.Join(way[1:], arrow)}
	}
	return []string{strings.Join(way, arrow)}
}

// differences describes each column in which two versions of a row differ, except for the columns in but. If before is empty, it describes
// all columns with a value.
func differences(before, after rules.Data, but ...string) (list []string) {
	old, now := before.Map(), after.Map()
	fields := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(now))
	slices.Sort(fields)
	for _, field := range slices.Compact(fields) {
		switch column, words, isMark := rowsteps.DescribePresence(field, now[field]); {
		case old[field] == now[field], field == spec.LeftOutKey, slices.Contains(but, field):
		case isMark && before == "" && now[field] == "false":
		case isMark:
			list = append(list, column+" "+words)
		case before == "":
			list = append(list, field+" "+shown(now[field]))
		default:
			list = append(list, field+" "+valueIn(old, field)+arrow+valueIn(now, field))
		}
	}
	return list
}

func valueIn(row map[string]string, field string) string {
	if value, has := row[field]; has {
		return shown(value)
	}
	if spec.LeftOutCovers(row[spec.LeftOutKey], field) {
		return "unknown"
	}
	return "null"
}

// shown quotes a value that could be mistaken for a part of its line.
func shown(value string) string {
	if value == "" || strings.ContainsAny(value, ",;()→\"\n") {
		return strconv.Quote(value)
	}
	return value
}

func bracketed(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", ") + ")"
}

func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}
