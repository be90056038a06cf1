package spextest

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
)

// Each suite fails and names an id. With that id it passes, unless it has another fault too.
func TestKnown(t *testing.T) {
	const rules = `name: sale
model: specification
data: {amount: number}
transitions: [[new, pay, paid], [paid, refund, paid], [paid, ship, shipped], [shipped, deliver, done]]
rules: [{name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}]
`
	take := func(action string, opts ...client.StepOption) {
		_, _ = Manager().Transition(t.Context(), "s", action, "", opts...) // the run must notice without the test
	}
	amount := func(field, n string) client.StepOption { return client.WithData(map[string]string{field: n}) }
	paid := func(then func()) func() {
		return func() {
			_, _ = Manager().Init(t.Context(), "sale", "s")
			take("pay", amount("amount", "100"))
			then()
		}
	}
	stray := func() { _, _ = Manager().Transition(t.Context(), "nobody", "pay", "") }
	for name, tc := range map[string]struct {
		more  string
		tests func()
	}{
		"a forbidden step":                   {tests: paid(func() { take("pay") })},
		"a forbidden step with consequences": {tests: paid(func() { _, _ = Manager().Transition(t.Context(), "s", "lose", "lost"); take("ship") })},
		"a step that on_error accepts":       {"on_error: {deviation_not_equivalent: accept}", paid(func() { take("pay") })},
		"a broken rule":                      {tests: paid(func() { take("refund", amount("amount", "120")) })},
		"a renamed field":                    {tests: paid(func() { take("refund", amount("cents", "12000")) })},
		"a refused step":                     {tests: paid(stray)},
		"an adopted fixture":                 {tests: func() { take("refund", amount("amount", "40"), client.WithAdopt("sale")) }},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "sale.yaml")
			if err := os.WriteFile(file, []byte(rules+tc.more), 0o600); err != nil {
				t.Fatal(err)
			}
			run := func(want int, says string, tests func(), known ...string) string {
				t.Helper()
				var out bytes.Buffer
				whole := func(c *config) { c.partial = func() string { return "" } }
				if code := Run(testsFunc(tests), Specs(file), Dir(dir), Output(&out), Known(known...), whole); code != want || !strings.Contains(out.String(), says) {
					t.Fatalf("status %d, want %d and %q:\n%s", code, want, says, &out)
				}
				return out.String()
			}
			failed := run(1, "[id ", tc.tests)
			id := regexp.MustCompile(`(?:Known\("|: DEVIATION: .*\[id )(\w+)`).FindStringSubmatch(failed)[1]
			run(0, "known: ", tc.tests, id)
			run(0, "nothing that can be known under "+id, paid(func() {}), id) // also reads the model of the run before
			run(1, "[deliver]", func() {
				tc.tests()
				_, _ = Manager().Init(t.Context(), "sale", "other")
				_, _ = Manager().Transition(t.Context(), "other", "deliver", "")
			}, id)
			if model, err := os.ReadFile(filepath.Join(dir, "sale.spex")); err != nil || bytes.Contains(model, []byte("paid --[pay]")) {
				t.Errorf("the model is %s: %v", model, err)
			}
		})
	}
}
