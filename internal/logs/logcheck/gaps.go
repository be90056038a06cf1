package logcheck

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Gaps says which steps count as missing in a case. A case gets only the gaps that explain one of its faults, so that a correct case is
// not listed for them. If a later export may continue it, it also gets Start and Loops without a fault.
type Gaps struct {
	// Start stands for the steps before the log began, and Unreadable for the lines of eventlog.Case.Unreadable.
	Start, Unreadable bool
	// Repeats stands for the rows that repeat a state, and are steps in another order of a tie.
	Repeats bool
	// Loops stands for the rows that repeat a state, and may be steps that keep it.
	Loops bool
	// OtherState stands for the steps that have led to another state of adoption than the first of some tied rows suggests.
	OtherState bool
}

// MayHaveGaps reports whether Judge.Check can find any gaps in a case.
func (r *Reading) MayHaveGaps(c eventlog.Case) bool {
	isOpen := r.mayHideSteps(c.Events) || r.MayHideLoops(c.Events) || r.mayBeAdoptedAtTie(c)
	return isOpen || c.Unreadable != nil || r.MayHaveBegunEarlier(c)
}

// mayBeAdoptedAtTie reports whether adoption is asked for, and several rows may be the first of a case.
func (r *Reading) mayBeAdoptedAtTie(c eventlog.Case) bool {
	return r.opts.Adopt && len(c.Events) > 1 && c.Events[1].Tied
}

// MayHaveBegunEarlier reports whether a case is begun in the initial state, although neither its first row nor the user says that it is new.
func (r *Reading) MayHaveBegunEarlier(c eventlog.Case) bool {
	if r.opts.Complete || r.opts.Adopt {
		return false
	}
	if r.old || c.Begin != nil || len(c.Events) == 0 { // a row without an old state begins its case
		return false
	}
	first := &c.Events[0]
	namesInitial := r.mode == StatesAlone && first.State == r.initial
	if namesInitial && r.mayReturnTo(r.initial, c.Events[:tieEnd(c.Events, 0)]) {
		return true
	}
	return !namesInitial && !r.creates(first) && r.beginnings.Of(r.firstRecord(first)).Age != lookup.MustBeNew
}

// withGaps judges a case again with the gaps that it may have, and returns the best result. res is the one without gaps.
func (j *Judge) withGaps(c eventlog.Case, end time.Time, res Result) Result {
	try := func(gaps Gaps) {
		other := j.check(j.spare, c, gaps, end)
		if deviations(other.Findings) < deviations(res.Findings) {
			res = other
		}
	}
	if deviations(res.Findings) > 0 && j.reading.mayHideSteps(c.Events) {
		try(Gaps{Repeats: true})
	}
	if deviations(res.Findings) > 0 && j.reading.mayBeAdoptedAtTie(c) {
		try(Gaps{Repeats: res.Gaps.Repeats, OtherState: true})
	}
	if deviations(res.Findings) > 0 && j.reading.MayHaveBegunEarlier(c) {
		try(Gaps{Repeats: res.Gaps.Repeats, Start: true})
	}
	if deviations(res.Findings) > 0 && j.reading.MayHideLoops(c.Events) {
		gaps := res.Gaps
		gaps.Loops = true
		other := j.check(j.spare, c, gaps, end)
		if lacksDeviation(other.Findings, res.Findings) { // a deadline that is met makes room for the next, which may be missed
			res = other
		}
	}
	if deviations(res.Findings) > 0 && c.Unreadable != nil {
		gaps := res.Gaps
		gaps.Unreadable = true
		try(gaps)
	}
	return res
}

// lacksDeviation reports whether some findings lack one of the deviations among others of the same case.
func lacksDeviation(findings, others []Finding) bool {
	type place struct {
		kind Kind
		rule string
		line int
	}
	has := map[place]bool{}
	for _, f := range findings {
		has[place{f.Kind, f.Rule, f.Line}] = true
	}
	return slices.ContainsFunc(others, func(f Finding) bool { return f.Kind.Deviates() && !has[place{f.Kind, f.Rule, f.Line}] })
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
	if !hasTies(p.Events) {
		return Rows{plan: p, gaps: gaps}
	}
	return Rows{p, gaps, p.ties()}
}

// AreOpen reports whether the log leaves anything open, so that a later step may change the verdict of an earlier one.
func (r Rows) AreOpen() bool { return r.ties != nil || r.gaps != Gaps{} }

// At returns what is open about the i-th step, or nil. For the number of the steps, it returns what may be missing after the last one.
func (r Rows) At(i int) *typesv1.ExportRow {
	var t tie
	if i < len(r.ties) {
		t = r.ties[i]
	}
	begun, unreadable, repeated := r.gaps.Start && i == 0 && r.plan.After == 1, r.unreadableBefore(i), r.repeatedBefore(i)
	lacksSteps := begun || unreadable > 0 || repeated != nil
	if t.size == 0 && !lacksSteps {
		return nil
	}
	return &typesv1.ExportRow{
		TieStart: r.plan.Seq(t.start), TieSize: uint32(t.size), MayHaveBegunEarlier: begun, Unreadable: unreadable, Repeated: repeated,
	}
}

// repeatedBefore sums up the rows that repeat a state right before the i-th step, or returns nil.
func (r Rows) repeatedBefore(i int) *typesv1.RepeatedRows {
	if !r.gaps.Loops {
		return nil
	}
	events := r.plan.between(i)
	if i == 0 && len(events) > 0 && r.plan.beginsWithFirstRow() {
		events = events[1:]
	}
	if len(events) == 0 {
		return nil
	}
	rows := &typesv1.RepeatedRows{Count: uint32(len(events))}
	for _, e := range events {
		rows.HasData, rows.HasNegative = rows.HasData || e.Data != "", rows.HasNegative || e.Data.HasNegative()
	}
	first, last := events[0], events[len(events)-1]
	if !first.Time.IsZero() && !last.Time.IsZero() {
		rows.From, rows.Until = nanos(first.Time), nanos(last.Time.Add(last.Resolution))
	}
	return rows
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
