package logcheck

import (
	"strings"
	"testing"
)

func TestOneLongCase(t *testing.T) {
	check := func(rows string) (got Result) {
		if _, err := jobFor(t, rows, func(res *Result) error { got = *res; return nil }).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		return got
	}
	const events = maxCaseFindings + 50
	if got := check(strings.Repeat("c,open,2015-03-01\nc,close,2015-03-01\n", events/2)); got.Events != (Events{OK: events}) {
		t.Errorf("a case that conforms: %+v", got.Events)
	}
	got := check(strings.Repeat("c,close,2015-03-01\n", events))
	e, last := got.Events, got.Findings[len(got.Findings)-1]
	if e.Forbidden > maxCaseFindings || e.Forbidden < maxCaseFindings-1 || e.Forbidden+e.Refused != events || last.Kind != Refused || last.Line != int(e.Forbidden)+2 {
		t.Errorf("a case that deviates: %+v, and at last %+v", e, last)
	}
}
