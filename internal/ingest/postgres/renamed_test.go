package postgres

import (
	"strings"
	"testing"
)

func TestPresentNames(t *testing.T) {
	// A dash is a column that was dropped lately, and one with a star is not published.
	for _, c := range []struct{ then, now, want string }{
		{"id kind state", "id channel state", "id channel state"},
		{"id a b", "key x y added", "key x y"},
		{"id state", "id state added", "id state"},
		{"id kind", "id secret* channel", "id channel"},
		{"id kind state", "id - channel state", "id channel state"},
		{"id gone state kind", "id - state channel", "id gone state channel"},
		{"id gone kind", "id - channel", "id gone channel"},
		{"id kind state", "id - state channel", "id kind state"},
		{"id kind", "id - channel", "id kind"},
		{"id kind", "id channel -", "id channel"},
		{"id state next", "id old state", "id state next"},
		{"id state", "id listed state", "id state"},
		{"id a b", "id", "id a b"},
	} {
		var now table
		for name := range strings.FieldsSeq(c.now) {
			if now.Attributes = append(now.Attributes, attribute{Name: name, Dropped: name == "-"}); !strings.ContainsAny(name, "-*") {
				now.Columns = append(now.Columns, name)
			}
		}
		if got := strings.Join(presentNames(strings.Fields(c.then), &now), " "); got != c.want {
			t.Errorf("%s in %s: got %s, want %s", c.then, c.now, got, c.want)
		}
	}
}
