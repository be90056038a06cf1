package logcheck

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Gaps says which steps count as missing in a case. A case gets only the gaps that explain one of its faults, so that a correct case is
// not listed for them.
type Gaps struct {
	// Start stands for the steps before the log began, and Unreadable for the lines of eventlog.Case.Unreadable.
	Start, Unreadable bool
}

// MayHaveGaps reports whether Judge.Check can find any gaps in a case.
func (r *Reading) MayHaveGaps(c eventlog.Case) bool {
	return c.Unreadable != nil || r.mayHaveBegunEarlier(c)
}

// mayHaveBegunEarlier reports whether a case is begun in the initial state, although neither its first row nor the user says that it is new.
func (r *Reading) mayHaveBegunEarlier(c eventlog.Case) bool {
	if r.opts.Complete || r.opts.Adopt {
		return false
	}
	if r.old || c.Begin != nil || len(c.Events) == 0 { // a row without an old state begins its case
		return false
	}
	first := &c.Events[0]
	namesInitial := r.mode == StatesAlone && first.State == r.initial
	return !namesInitial && !r.creates(first) && r.beginnings.Of(r.firstRecord(first)).Age != lookup.MustBeNew
}

// withGaps judges a case again with the gaps that it may have, and returns the best result. res is the one without gaps. The start of the
// log counts only if the first row is at fault, or another one of its time.
func (j *Judge) withGaps(c eventlog.Case, end time.Time, res Result) Result {
	if deviations(res.Findings) == 0 || !j.reading.MayHaveGaps(c) {
		return res
	}
	if j.reading.mayHaveBegunEarlier(c) && faultsOfFirstRows(c, res) > 0 {
		other := j.check(j.spare, c, Gaps{Start: true}, end)
		if faultsOfFirstRows(c, other) < faultsOfFirstRows(c, res) {
			res = other
		}
	}
	if c.Unreadable != nil {
		other := j.check(j.spare, c, Gaps{Start: res.Gaps.Start, Unreadable: true}, end)
		if deviations(other.Findings) < deviations(res.Findings) {
			res = other
		}
	}
	return res
}

// faultsOfFirstRows counts the forbidden steps and broken rules of the rows that may be the first of their case.
func faultsOfFirstRows(c eventlog.Case, res Result) (n int) {
	lines := map[int]bool{}
	for _, e := range c.Events[:tieEnd(c.Events, 0)] {
		lines[e.Line] = true
	}
	for _, f := range res.Findings {
		if (f.Kind == Forbidden || f.Kind == Broken) && lines[f.Line] {
			n++
		}
	}
	return n
}

func deviations(findings []Finding) (n int) {
	for i := range findings {
		if findings[i].Kind.Deviates() {
			n++
		}
	}
	return n
}

// Rows says what a log leaves open about the steps of a plan. The zero value leaves nothing open.
type Rows struct {
	plan *Plan
	gaps Gaps
	ties []tie
}

// RowsOf returns what a log leaves open about a plan whose case has some gaps.
func RowsOf(p *Plan, gaps Gaps) Rows {
	if !slices.ContainsFunc(p.Events, func(e eventlog.Event) bool { return e.Tied }) {
		return Rows{plan: p, gaps: gaps}
	}
	return Rows{p, gaps, p.ties()}
}

// HasTies reports whether the judge may give the steps another order, and so withdraw a verdict.
func (r Rows) HasTies() bool { return r.ties != nil }

// At returns what is open about the i-th step, or nil. For the number of the steps, it returns what may be missing after the last one.
func (r Rows) At(i int) *typesv1.ExportRow {
	var t tie
	if i < len(r.ties) {
		t = r.ties[i]
	}
	begun, unreadable := r.gaps.Start && i == 0 && r.plan.After == 1, r.unreadableBefore(i)
	if t.size == 0 && unreadable == 0 && !begun {
		return nil
	}
	return &typesv1.ExportRow{TieStart: r.plan.Seq(t.start), TieSize: uint32(t.size), MayHaveBegunEarlier: begun, Unreadable: unreadable}
}

// unreadableBefore counts the unreadable lines that may be steps right before the i-th one.
func (r Rows) unreadableBefore(i int) (n uint32) {
	if !r.gaps.Unreadable {
		return 0
	}
	steps, from, to := r.plan.Steps, 0, len(r.plan.Events)
	if i < len(steps) {
		to = steps[i].Event
	}
	if i > 0 {
		from = steps[i-1].Event + 1
	} else if to > 0 { // the first row has begun the case
		from = 1
	}
	for _, lines := range r.plan.Unreadable[from : to+1] {
		n = max(n, lines)
	}
	return n
}
