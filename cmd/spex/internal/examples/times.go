package examples

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
)

// firstTime is the time of the lines before the first one with a time, unless that time is earlier or is a full date.
var firstTime = time.Date(2026, 3, 14, 9, 0, 0, 0, time.UTC)

var (
	// meantAsTime matches the beginnings of all forms of a time.
	meantAsTime = regexp.MustCompile(`^(\+|\d+:|\d{4}-\d)`)
	// noWait matches a duration of zero, which a specification cannot have.
	noWait = regexp.MustCompile(`^0+[smhd]?$`)
	// earliest and tooLate bound the event times of steps.
	earliest, tooLate = time.Date(1971, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2262, 1, 1, 0, 0, 0, 0, time.UTC)
)

// cutTime sets the time of a run to that of a line, and returns the words after the time.
func (p *parser) cutTime(c *column, words []word) ([]word, error) {
	w := words[0]
	bare := !w.quoted && w.value == nil
	if !bare || !meantAsTime.MatchString(w.text) || slices.Contains(p.actions, w.text) {
		return words, nil
	}
	at, dated := timeAfter(c.now, w.text)
	mayBeSkew := dated && c.dated && c.now.Sub(at) <= spec.MaxClockTolerance
	switch {
	case at.IsZero():
		return nil, fmt.Errorf("%.60q is no time (write 09:30, +2d or 2026-03-14T09:30:00Z)", w.text)
	case at.Before(earliest) || !at.Before(tooLate):
		return nil, fmt.Errorf("%.60q is out of range (use the years from 1971 to 2261)", w.text)
	case !c.timed && (dated || at.Before(c.now)):
		for i := range c.steps {
			c.steps[i].at = at
		}
	case at.Before(c.now) && !mayBeSkew:
		return nil, fmt.Errorf("%s is before the line above, at %s (put the lines in order, or write +1d for the next day)", w.text, c.now.Format(time.RFC3339))
	}
	c.now, c.timed, c.dated = at, true, dated
	return words[1:], nil
}

// timeAfter returns the time that a word means after another time, or zero. dated is set for a full date.
func timeAfter(before time.Time, text string) (at time.Time, dated bool) {
	if wait, isWait := strings.CutPrefix(text, "+"); isWait {
		d, err := spec.ParseDuration(wait)
		if noWait.MatchString(wait) {
			return before, false
		} else if err != nil || d <= 0 {
			return time.Time{}, false
		}
		return before.Add(d), false
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if at, err := time.Parse(time.DateOnly+" "+layout, before.Format(time.DateOnly)+" "+text); err == nil {
			return at, false
		}
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return time.Time{}, false
	}
	return at.UTC(), true
}
