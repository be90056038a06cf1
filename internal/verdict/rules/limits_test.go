package rules_test

import (
	"fmt"
	"strings"
	"testing"
)

const keyed = "data: {k: text, v: text}\nrules:\n"

// want plays a line, and checks the beginning of its outcome.
func (p *player) want(outcome, format string, args ...any) {
	p.Helper()
	line := fmt.Sprintf(format, args...)
	if got, _ := p.play(line); !strings.HasPrefix(got, outcome) || outcome == "" && got != "" {
		p.Fatalf("step %d, %.40s: got %q, want %q", p.last.Seq, line, got, outcome)
	}
}

// keyLimits has how many keys of a length fit: 1,000, or 64 KiB.
var keyLimits = []struct{ length, totals, deadlines int }{{4, 1000, 1000}, {1000, 64, 65}}

func TestLimitsOfTotals(t *testing.T) {
	for _, c := range keyLimits {
		p := newPlayer(t, keyed+"- {name: once, action: a, per: [k], require: count.a == 0}\n- {name: plain, action: b, require: count.b == 0}")
		for i := range c.totals {
			p.want("passed once", "0s a k=%0*d", c.length, i)
		}
		for range 2 { // the repetition must not pass
			p.want("unchecked once LIMIT", "0s a k=%0*d", c.length, c.totals)
		}
		p.want("broken once", "0s a k=%0*d", c.length, 0)
		p.want("broken once", "0s a k=%0*d", c.length, c.totals-1)
		p.want("passed plain", "0s b")
		p.want("broken plain", "0s b")
	}
}

func TestTotalThatOutgrowsTheLimitIsUnknown(t *testing.T) {
	p := newPlayer(t, keyed+"- {name: same, action: b, per: [k], require: data.v == last.a.v}")
	p.want("", "0s a k=grows v=old")
	for i := range 64 {
		p.want("", "0s a k=%d v=%01000d", i, 0)
	}
	p.want("unchecked same LIMIT", "0s a k=grows v=%01000d", 0)
	p.want("unchecked same LIMIT", "0s b k=grows v=old")
	p.want("passed same", "0s b k=63 v=%01000d", 0)
}

func TestLimitsOfDeadlines(t *testing.T) {
	for _, c := range keyLimits {
		p := newPlayer(t, keyed+"- {name: soon, action: a, per: [k], expect: b, within: 1m}")
		for i := range c.deadlines {
			p.want("", "0s a k=%0*d", c.length, i)
		}
		p.want("unchecked soon LIMIT", "0s a k=%0*d", c.length, c.deadlines)
		p.want("passed soon", "0s b k=%0*d", c.length, 0)
		p.want("", "0s a k=%0*d", c.length, c.deadlines)
		if got, _ := p.play("2m"); strings.Count(got, "overdue") != c.deadlines {
			t.Errorf("%d of %d deadlines have passed", strings.Count(got, "overdue"), c.deadlines)
		}
	}
}

func TestLastOf64Rules(t *testing.T) {
	document := keyed
	for i := range 63 {
		document += fmt.Sprintf("- {name: r%d, action: a, require: count.b == 0}\n", i)
	}
	p := newPlayer(t, document+"- {name: last, action: b, require: count.b == 0}")
	p.want("passed last", "0s b")
	p.want("broken last", "0s b")
	p.begin([]string{"mocked"})
	p.want("unchecked last NO_TOTALS", "0s b")
}
