package triage

import (
	"testing"

	"github.com/spexio/spex/internal/verdict/ledger"
)

func TestALossIsNamedBesideTheDeviationsOfItsTime(t *testing.T) {
	for name, c := range map[string]struct {
		spec    string
		outcome ledger.Outcome
		hours   []int
		named   int
	}{
		"an hour before":         {"order", ledger.BadRecord, []int{4, 9}, 1},
		"of any specification":   {"", ledger.Dropped, []int{5}, 1},
		"a gap":                  {"order", ledger.Gap, []int{5}, 1},
		"long before, and after": {"order", ledger.BadRecord, []int{3, 6}, 0},
		"of another":             {"parcel", ledger.Gap, []int{5}, 0},
		"no lost step":           {"order", ledger.RivalColumn, []int{5}, 0},
	} {
		l, key := ledger.New(), ledger.OutcomeKey("shop", c.spec, ledger.Source("log"), c.outcome)
		for _, hour := range c.hours {
			l.CountOne(key, nanos(at(hour)), nil)
			l.RecordUnattributed(key, nanos(at(hour)))
		}
		w := newWorld()
		w.BlindSpots = append(w.BlindSpots, OutcomePart(l.Of("shop", "")[0], at(12).AsTime()))
		w.happens(shipped, 5)
		resp := w.list()
		d, line := resp.List[0], resp.BlindSpots[0]
		if len(d.NearbyLosses) != c.named || !d.Fails || line.UnmarkedCourse != nil {
			t.Fatalf("%s: %v beside %v", name, line, d)
		}
		if c.named > 0 && d.NearbyLosses[0].Id != line.Id {
			t.Errorf("%s: %v does not lead to %v", name, d.NearbyLosses, line)
		}
	}
}
