package eventlog

import (
	"cmp"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// Counts says what became of everything in a log. Once Cases has been read to its end without an error, Read is the sum
// of Used and all of Passed.
type Counts struct {
	// Unit is what is counted: a "line" of CSV, a "row" of a sheet, a "record" of JSON, or an "event" of XES.
	Unit string
	// Read is counted by the parser of the format. It stops at the last case that Options.MaxCases selects in XES.
	Read int
	// Used is the number of events and beginnings in the cases that were returned.
	Used int
	// Passed has what was passed over, in the order of the first occurrence.
	Passed []Passed
}

// Passed counts what was passed over for one reason.
type Passed struct {
	Reason Reason
	Count  int
	// Line is that of the first one, or 0 if it is not known.
	Line int
}

// Reason says why something in a log is no event of a case that was returned. The values are part of the JSON of commands.
type Reason string

// The reasons.
const (
	Header       Reason = "header"       // also what stands above it, and a header that stands again
	Empty        Reason = "empty"        // no cell has a value
	Continuation Reason = "continuation" // a further line of a record
	Remark       Reason = "remark"       // a total, a footer
	NoCase       Reason = "no_case"
	NoActivity   Reason = "no_activity"
	Bad          Reason = "bad"       // Options.SkipBadLines
	Misplaced    Reason = "misplaced" // an event of XES that is not where it belongs
	Duplicate    Reason = "duplicate" // Options.SkipDuplicates
	ByWhere      Reason = "where"
	ByLifecycle  Reason = "lifecycle"
	NotSelected  Reason = "not_selected" // its case is not
)

// reasonTexts follow a number.
var reasonTexts = map[Reason]string{
	Header: "of the header", Empty: "empty", Continuation: "continuing a field", Remark: "of totals or remarks",
	NoCase: "without an instance", NoActivity: "without an activity", Bad: "unreadable", Misplaced: "misplaced", Duplicate: "left out by --skip-duplicates",
	ByWhere: "left out by --where", ByLifecycle: "left out by --lifecycle", NotSelected: "of instances that were not selected",
}

// String returns the counts in one line: "7 lines: 5 used, 1 of the header, 1 empty".
func (c Counts) String() string {
	parts := []string{strconv.Itoa(c.Used) + " used"}
	for _, p := range c.Passed {
		parts = append(parts, strconv.Itoa(p.Count)+" "+reasonTexts[p.Reason])
	}
	unit := c.Unit
	if unit == "event" { // the outputs say "step", but what is passed over is none
		unit = "record"
	}
	return plural(c.Read, unit, unit+"s") + ": " + strings.Join(parts, ", ")
}

// Skipped reports whether anything was passed over that may have been an event.
func (c Counts) Skipped() bool {
	return slices.ContainsFunc(c.Passed, func(p Passed) bool { return p.Reason != Header && p.Reason != Empty && p.Reason != Continuation })
}

// Unreadable returns how many events were passed over because the file is damaged.
func (c Counts) Unreadable() (n int) {
	for _, p := range c.Passed {
		if p.Reason == Bad || p.Reason == Misplaced {
			n += p.Count
		}
	}
	return n
}

// pass counts n that were passed over, from a line on.
func (c *Counts) pass(why Reason, n, line int) {
	if n <= 0 {
		return
	}
	for i := range c.Passed {
		if p := &c.Passed[i]; p.Reason == why {
			p.Count += n
			return
		}
	}
	c.Passed = append(c.Passed, Passed{Reason: why, Count: n, Line: line})
}

// open returns how many were read, and neither used nor passed over.
func (c *Counts) open() int {
	n := c.Read - c.Used
	for _, p := range c.Passed {
		n -= p.Count
	}
	return n
}

// Counts returns what became of the lines of the log so far.
func (l *Log) Counts() Counts {
	c := l.counts
	c.Passed = slices.SortedStableFunc(slices.Values(c.Passed), func(a, b Passed) int { return cmp.Compare(cmp.Or(a.Line, math.MaxInt), cmp.Or(b.Line, math.MaxInt)) })
	return c
}

// size returns how many lines a case uses.
func (c *Case) size() int {
	if c.Begin != nil {
		return len(c.Events) + 1
	}
	return len(c.Events)
}

// progress says how much of a log has been read: bytes of a file, or rows of a sheet.
type progress struct {
	done  atomic.Int64
	total int64
}

// Progress returns how much of the log has been read. total is 0 if the size is not known, as for a pipe; then done is in
// bytes. Unlike the other methods, it may be called while another goroutine reads Cases.
func (l *Log) Progress() (done, total int64) { return l.progress.done.Load(), l.progress.total }

// measure makes the bytes that are read from r the progress of the log. It is called only while the log is opened.
func (l *Log) measure(r io.Reader, total int64) io.Reader {
	l.progress = &progress{total: total}
	return measured{r, l.progress}
}

type measured struct {
	r io.Reader
	*progress
}

func (m measured) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	m.done.Add(int64(n))
	return n, err
}
