package lookup

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
)

func parsedTable(t *testing.T, text string) *Table {
	t.Helper()
	s, err := spec.Parse("s", []byte("name: s\n"+text))
	if err != nil {
		t.Fatal(err)
	}
	return New(s.Proto())
}

// Between any two states there is an action exactly if Find allows one, and it is one that Find allows.
func TestActionBetweenAgreesWithFind(t *testing.T) {
	table := parsedTable(t, `parts:
  - name: p
    transitions: [[a, __internal__, b], [b, go, c], [b, hop, c], [c, __internal__, d], [d, both, a]]
  - name: q
    transitions: [[x, run, y], [y, both, x], [y, __internal__, z]]
`)
	var states []string
	for _, p := range "abcd?" {
		for _, q := range "xyz" {
			states = append(states, fmt.Sprintf("%c, %c", p, q))
		}
	}
	for _, from := range states {
		for _, to := range states {
			allowed := map[string]bool{}
			for _, action := range []string{spec.Internal, "both", "go", "hop", "run"} {
				if _, reason := table.Find(model.Transition{From: from, Action: action, To: to}); reason == "" {
					allowed[action] = true
				}
			}
			if got := table.ActionBetween(from, to); from != to && (got == "hop" || !allowed[got] && (got != "" || len(allowed) > 0)) {
				t.Errorf("from %q to %q: %q, want the first of %v", from, to, got, allowed)
			}
		}
	}
}

func TestMeanwhile(t *testing.T) {
	table := parsedTable(t, "transitions: [[a, start, b], [b, retry, b], [b, end, c], [a, cancel, d]]")
	for _, c := range [][3]string{
		{"a", "c", "[end retry start] true"}, {"a", "d", "[cancel] true"}, {"b", "b", "[retry] true"}, {"a", "a", "[] true"},
		{"c", "a", "[] false"}, {"?", "?", "[] false"},
	} {
		if got := fmt.Sprint(table.Meanwhile(c[0], c[1])); got != c[2] {
			t.Errorf("from %s to %s: %s, want %s", c[0], c[1], got, c[2])
		}
	}
}
