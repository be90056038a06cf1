package spextest

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// lateTests reports the steps of one sale in the order of their arrival. Each happened so many seconds after the beginning.
type lateTests struct {
	t       *testing.T
	actions []string
	seconds []time.Duration
}

func (ts lateTests) Run() int {
	ctx, begun := context.Background(), time.Now().Add(-time.Minute)
	if _, err := Manager().Init(ctx, "sale", "a", client.WithEventTime(begun)); err != nil {
		ts.t.Error(err)
	}
	for i, action := range ts.actions {
		if err := Manager().TransitionAsync(ctx, "a", action, "", client.WithEventTime(begun.Add(ts.seconds[i]*time.Second))); err != nil {
			ts.t.Error(err)
		}
	}
	return 0
}

func TestAWithdrawnFindingFailsNoRun(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sale.yaml")
	const sale = `name: sale
model: specification
transitions: [[open, pay, paid], [paid, ship, sent], {in: any, action: approve}]
rules: [{name: approved, action: ship, require: count.approve > 0}]
`
	if err := os.WriteFile(file, []byte(sale), 0o600); err != nil {
		t.Fatal(err)
	}
	whole := func(c *config) { c.partial = func() string { return "" } }
	for want, tests := range []lateTests{
		{t, []string{"ship", "pay", "approve"}, []time.Duration{30, 10, 20}},
		{t, []string{"approve", "pay", "ship"}, []time.Duration{10, 30, 20}},
	} {
		var out strings.Builder
		code := Run(tests, Specs(file), Output(&out), whole)
		if code != want || strings.Contains(out.String(), "DEVIATION") != (want == 1) {
			t.Errorf("%v at %v: the status is %d, want %d:\n%s", tests.actions, tests.seconds, code, want, &out)
		}
	}
}
