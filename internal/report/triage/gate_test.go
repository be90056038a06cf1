package triage

import (
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestWhatAScopeChanges(t *testing.T) {
	type lists = []*spexv1.ListDeviationsResponse
	with := func(transitions uint64, spots ...*spexv1.BlindSpot) lists {
		return lists{{Checked: []*spexv1.Checked{{Steps: 3 + transitions, Beginnings: new(uint64(3))}}, BlindSpots: spots}}
	}
	held, refused := &spexv1.BlindSpot{Kind: Held}, &spexv1.BlindSpot{Kind: Refused}
	stopped := &spexv1.BlindSpot{Kind: SourceBehind, Reason: notRead, Source: "db"}
	empty := lists{{Summary: &spexv1.DeviationSummary{NothingChecked: true}}}
	for name, c := range map[string]struct {
		scope Scope
		lists lists
		fails bool
	}{
		"a held step":               {Scope{}, with(1, held), false},
		"a held step after tests":   {Scope{Tests: true}, with(1, held), true},
		"a stopped source":          {Scope{}, with(1, stopped), true},
		"the own source":            {Scope{Source: "db"}, with(1, stopped), false},
		"an empty list":             {Scope{}, empty, true},
		"beside another one":        {Scope{}, append(with(1), empty...), false},
		"all dropped":               {Scope{}, with(0, &spexv1.BlindSpot{Kind: Dropped}), true},
		"a refused beginning":       {Scope{}, with(0, &spexv1.BlindSpot{Kind: Refused, Reason: "specification_not_found"}), false},
		"all of a run refused":      {Scope{Refused: true, Before: with(5)}, with(5, refused), true},
		"some of a run refused":     {Scope{Refused: true, Before: with(5)}, with(6, refused), false},
		"tests of a learning model": {Scope{Tests: true, NoTransition: "idle"}, with(1, &spexv1.BlindSpot{Kind: Learning}), true},
	} {
		if got := Decide(Gates{Deviation: true}, c.scope, c.lists...); (len(got) > 0) != c.fails {
			t.Errorf("%s: %v", name, got)
		}
	}
}
