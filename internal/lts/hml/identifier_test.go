package hml

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestIdentifier(t *testing.T) {
	for name, want := range map[string]string{
		"pay": "pay", "send(d1)|ack": "send(d1)|ack", "pay now": "pay_now'", "pay_now": "pay_now", "end": "end'", "end'": "end'27'", "pay'": "pay'",
		"öffnen": "_'f6'ffnen", `say "hi"`: "say_'22'hi'22'", "1st": "_'31'st",
	} {
		if got := Identifier(name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}

// mCRL2 can read each name, and no two actions get the same one.
func TestIdentifiersDiffer(t *testing.T) {
	part := rapid.SampledFrom([]string{"a", "tau", "_", "'", " ", "27", "5f", "-", "ü", "(", ")", "|", "1"})
	name := rapid.Map(rapid.SliceOfN(part, 1, 6), func(parts []string) string { return strings.Join(parts, "") })
	rapid.Check(t, func(t *rapid.T) {
		a, b := name.Draw(t, "a"), name.Draw(t, "b")
		x, y := Identifier(a), Identifier(b)
		if !multiAction(x) || (x == y) != (a == b) {
			t.Fatalf("%q is %q, and %q is %q", a, x, b, y)
		}
	})
}
