package eventlog

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Match selects the rows of a table, or the events of XES, in which a column has a value, or with Not any other value.
// An empty Value fits a missing one.
type Match struct {
	Column, Value string
	Not           bool
}

// period selects cases by the time at which they begin.
type period struct {
	from, to  time.Time
	skip, max int
}

// takePeriod selects the cases late if Options.From or Options.To is set.
func (l *Log) takePeriod() {
	if !l.opts.From.IsZero() || !l.opts.To.IsZero() {
		l.selectLate()
	}
}

// selectLate moves the selection of cases from the source to Log.Cases, since the numbers of cases count only those that
// fit the other options.
func (l *Log) selectLate() {
	o := &l.opts
	if l.period != nil {
		return
	}
	l.period = &period{from: o.From, to: o.To, skip: o.SkipCases, max: o.MaxCases}
	o.SkipCases, o.MaxCases = 0, 0
}

// filter returns a yield function that passes on only the cases of the period.
func (p *period) filter(l *Log, yield func(Case) bool) func(Case) bool {
	n := 0
	always := p.from.IsZero() && p.to.IsZero()
	return func(c Case) bool {
		at := c.begins()
		if at.IsZero() && !always {
			l.notes.count("1 instance without a time was passed over", "%d instances without a time were passed over", 0)
		} else if always || !at.Before(p.from) && (p.to.IsZero() || at.Before(p.to)) {
			if n++; n > p.skip {
				more := yield(c)
				l.cutShort = more && n == p.skip+p.max
				return more && !l.cutShort
			}
		}
		l.counts.pass(NotSelected, c.size(), 0)
		return true
	}
}

// CheckSelection returns an error that wraps ErrEmpty if the options have left out every event. Call it after Cases has been read.
func (l *Log) CheckSelection() error {
	if l.counts.Used > 0 {
		return nil
	}
	p := period{skip: l.opts.SkipCases, max: l.opts.MaxCases}
	if l.period != nil {
		p = *l.period
	}
	var flags []string
	for _, option := range []struct {
		flag  string
		given bool
	}{
		{"--from", !p.from.IsZero()}, {"--to", !p.to.IsZero()}, {"--skip-cases", p.skip > 0}, {"--max-cases", p.max > 0},
		{"--where", len(l.opts.Where) > 0}, {"--lifecycle", slices.ContainsFunc(l.counts.Passed, func(p Passed) bool { return p.Reason == ByLifecycle })},
	} {
		if option.given {
			flags = append(flags, option.flag)
		}
	}
	if len(flags) == 0 {
		return nil
	}
	hint := ""
	if !l.Latest().IsZero() && !(p.from.IsZero() && p.to.IsZero()) {
		hint = fmt.Sprintf("an instance counts by its beginning, and the steps are from %s to %s", l.Earliest().Format(time.RFC3339), l.Latest().Format(time.RFC3339))
	}
	return l.fail(0, ErrEmpty, "has no step that fits "+strings.Join(flags, " and "), hint)
}

// begins returns the time at which the case began, or zero if it has no times.
func (c *Case) begins() (at time.Time) {
	if c.Begin != nil && !c.Begin.Time.IsZero() {
		return c.Begin.Time
	}
	for i := range c.Events { // XES may have them in any order
		if t := c.Events[i].Time; at.IsZero() || !t.IsZero() && t.Before(at) {
			at = t
		}
	}
	return at
}

// ParseTime reads a time in any of the certain forms of a log. zone is the zone of a text that names none;
// nil is UTC.
func ParseTime(text string, zone *time.Location) (time.Time, error) {
	m, can, trouble := scanTimeIn(text, zone)
	if !isCertain(m, can) {
		if trouble == "" {
			trouble = "write for example 2026-03-02 or 2026-03-02T09:05+01:00"
		}
		return time.Time{}, fmt.Errorf("%q is not certainly a time; %s", text, trouble)
	}
	return m.at(can&-can, zone), nil
}
