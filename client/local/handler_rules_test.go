package local

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
)

const tabSpec = `name: tab
timeouts: {open: 3s}
model: specification
transitions:
  - {from: open, action: book, to: open}
  - {from: open, action: settle, to: settled}
data: {amount: number, credit: number}
rules:
  - {name: covered, action: book, require: sum.book.amount + data.amount <= meta.credit}
  - {name: settled-soon, action: book, expect: [settle], within: 1s}
`

func TestHandlerHearsOfRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, told, begun := t.Context(), make(chan *client.Event, 9), time.Now()
		m, err := Open(ctx, Options{ManagerOptions: client.ManagerOptions{Handler: func(_ context.Context, e *client.Event) error { told <- e; return e.Err }}})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		ok := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		hear := func(operation string, want error, text string) {
			t.Helper()
			select {
			case e := <-told:
				if e.Operation != operation || !errors.Is(e.Err, want) || e.Deviates() != (want == client.ErrRuleBroken) ||
					len(e.Response.Findings) != 1 || !strings.Contains(e.Response.Explanation, text) || want != nil && !strings.Contains(e.Err.Error(), text) {
					t.Errorf("want %s with %q, got %+v", operation, text, e)
				}
			case <-time.After(time.Minute):
				t.Fatalf("no %s", operation)
			}
		}
		sixty := client.WithData(map[string]string{"amount": "60"})
		ok(m.ApplyYAML(ctx, "tab.yaml", []byte(tabSpec)))
		ok(m.Init(ctx, "tab", "t", client.WithMeta(map[string]string{"credit": "100"})))
		ok(m.Transition(ctx, "t", "book", "", sixty))
		ok(nil, m.TransitionAsync(ctx, "t", "book", "", sixty))
		hear("Transition", client.ErrRuleBroken, "60 + 60 <= 100 is false")
		if resp, err := m.Transition(ctx, "t", "book", ""); err != nil || len(resp.UncheckedRules) != 1 {
			t.Errorf("without data: %v, %v", resp, err)
		}
		hear("Overdue", client.ErrRuleOverdue, "settled-soon")
		hear("Timeout", client.ErrTransitionTimeout, "more than 3s")
		ok(m.Transition(ctx, "t", "settle", "", client.WithEventTime(begun.Add(time.Second))))
		hear("Withdrawn", nil, "withdrawn")
		hear("Withdrawn", nil, "withdrawn")
	})
}
