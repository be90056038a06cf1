package triage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestALineWhoseCauseGoesOnOutlivesItsInstances(t *testing.T) {
	for name, c := range map[string]struct {
		cases          uint64
		hour           int
		rule, possible string
	}{
		"once":              {1, 9, Fixed, Fixed},
		"twice":             {2, 9, Open, Open},
		"two days ago":      {2, -40, Fixed, Fixed},
		"in most instances": {30, -40, Open, Fixed},
	} {
		l := races{ledger.New()}
		var key ledger.Key
		for i := range c.cases {
			key = l.add("charge", fmt.Sprint("o-", i), c.hour)
		}
		w := worldOf(10, l)
		w.BlindSpots = append(w.BlindSpots, &spexv1.BlindSpot{Kind: goneInstances, Spec: "order", Id: key.ID(), Count: c.cases})
		w.Rules[0].Counts = &typesv1.RuleCounts{Passed: 22, Unchecked: c.cases, LastUncheckedTime: at(c.hour)}
		lines := AllBlindSpots(w.list())
		if len(lines) != 2 {
			t.Fatalf("%s: %v", name, lines)
		}
		for _, b := range lines {
			want := c.rule
			if b.Possible != nil {
				want = c.possible
			}
			if b.State != want || strings.Contains(b.Advice, "nothing to do") != (want == Fixed) {
				t.Errorf("%s: %v, want %s", name, b, want)
			}
		}
	}
}
