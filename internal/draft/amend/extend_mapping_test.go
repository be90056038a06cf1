package amend

import (
	"strings"
	"testing"
)

func TestFieldsComeAndGoInEachNotation(t *testing.T) {
	set := func(m *Mapping, p Path) (*Mapping, error) { return m.SetText(p, "x, y") }
	list := func(m *Mapping, p Path) (*Mapping, error) { return m.SetList(p, []string{"b", "c"}) }
	remove := (*Mapping).Remove
	for _, c := range []struct {
		change         func(*Mapping, Path) (*Mapping, error)
		path, old, new string
	}{
		{set, "m.n", "m: {a: 1}  # note\n", "m: {a: 1, n: 'x, y'}  # note\n"},
		{set, "m.n", "m: {a: 1,}\n", "m: {a: 1, n: 'x, y'}\n"},
		{set, "m.n", "m:\r\n  a:\r\n  - 1\r\n# z\r\nz: 1", "m:\r\n  a:\r\n  - 1\r\n  n: 'x, y'\r\n# z\r\nz: 1"},
		{set, "l.0.m.n", "l:\n- a: 1\n- a: 2\n", "l:\n- a: 1\n  m: {n: 'x, y'}\n- a: 2\n"},
		{list, "l", "l: [a, b]  # note\n", "l: [b, c]  # note\n"},
		{list, "l", "l:\n  - a\n  - b  # note\nz: 1\n", "l:\n  - b  # note\n  - c\nz: 1\n"},
		{remove, "m.a", "m: {a: '}', b: 2}\n", "m: {b: 2}\n"},
		{remove, "m.b", "m: {a: 1, b: '}'}\n", "m: {a: 1}\n"},
		{remove, "m.a.b", "z: 1\nm:\n  a: {b: 1}\n# end", "z: 1\n# end"},
		{remove, "l.0.a", "l:\n  - a: 1\n    b: 2\n", "l:\n  - b: 2\n"},
	} {
		m, err := NewMapping([]byte(c.old))
		if err == nil {
			m, err = c.change(m, strings.Split(c.path, "."))
		}
		if err != nil {
			t.Errorf("%q: %v", c.old, err)
		} else if string(m.Document) != c.new {
			t.Errorf("%q became %q, want %q", c.old, m.Document, c.new)
		}
	}
}
