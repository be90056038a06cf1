package rules_test

import (
	"strings"
	"testing"
)

func TestResetTime(t *testing.T) {
	const document = `
rules:
  - {name: soon, action: a, expect: [b], within: 10m}
  - {name: calm, action: c, require: 'count.a == 1 && time - last.a.time >= duration("5m")'}
`
	// The time is reset to 2h after the first line.
	for _, c := range []struct{ name, before, after, want string }{
		{"a deadline counts from the reset", "50h a", "2h10m1s", "overdue soon of step 2 at 2h10m0s"},
		{"and is not early", "50h a", "2h10m", ""},
		{"a step meets it", "50h a", "2h9m b", "passed soon"},
		{"a late step misses it", "50h a", "2h11m b", "overdue soon of step 2 at 2h10m0s"},
		{"an earlier deadline stays", "1h55m a", "2h6m", "overdue soon of step 2 at 2h5m0s"},
		{"a time in the future accuses nobody", "50h a", "2h1m c", "unchecked calm"},
		{"an earlier time stays", "1h55m a", "2h1m c", "passed calm"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPlayer(t, document)
			p.play(c.before)
			p.set.ResetTime(p.state, p.time("2h"))
			got, _ := p.play(c.after)
			if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
