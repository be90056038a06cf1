package lookup

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
)

func TestStaysOfParts(t *testing.T) {
	s, err := spec.Parse("f", []byte(`name: delivery
parts:
  - {name: bill, transitions: [[due, pay, paid], [paid, close, closed], {action: [Note, poll], in: any}, {action: refund, in: [paid, closed]}]}
  - {name: box, transitions: [[here, __internal__, out], [out, __internal__, away], [away, close, closed], [away, poll, away]]}`))
	if err != nil {
		t.Fatal(err)
	}
	table := New(s.Proto())
	idles := func(state, action string) bool {
		return table.MakesNoProgress(model.Transition{From: state, Action: action, To: state})
	}
	for _, c := range []struct {
		what string
		got  any
		want string
	}{
		{"the end is final", table.Final("closed, closed"), "true"},
		{"a state with a move is not", table.Final("paid, away"), "false"},
		{"nor is one that only the parts have", table.Final("closed, away"), "false"},
		{"what stays at the end", table.Staying("closed, closed"), "[Note refund]"},
		{"a stay is no progress", idles("due, here", "Note"), "true"},
		{"nor is it where it is forbidden", idles("due, here", "refund"), "true"},
		{"the loop of another part is progress", idles("due, away", "poll"), "false"},
		{"no stay is inferred beside internal steps", table.ActionBetween("due, here", "due, away"), spec.Internal},
	} {
		if got := fmt.Sprint(c.got); got != c.want {
			t.Errorf("%s: got %s, want %s", c.what, got, c.want)
		}
	}
}
