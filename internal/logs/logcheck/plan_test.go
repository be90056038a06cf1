package logcheck

import (
	"testing"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/rules"
)

func TestDataOfAMissedStep(t *testing.T) {
	data := rules.DataOf(map[string]string{"balance": "5"})
	for _, tc := range []struct {
		name, state string
		follows     bool
		want        rules.Data
	}{
		{"the event only repeats its state", "paid", true, data},
		{"the event has a step of its own", "shipped", true, ""},
		{"no rule reads previous values", "paid", false, ""},
	} {
		r := Reading{names: &names{initial: "new", follows: tc.follows}, mode: StatesAlone, old: true}
		events := []eventlog.Event{{From: "paid", State: tc.state, Data: data}}
		p := Plan{Case: eventlog.Case{Events: events}, Steps: r.steps(events, "open", false, Gaps{})}
		if got := p.Data(0); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
