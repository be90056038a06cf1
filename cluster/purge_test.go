package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/shard"
)

func TestNodeClaimsOnlyWhatItHasPurged(t *testing.T) {
	type marks = map[uint32]replicaMark
	g := &shard.Group{}
	at := func(number, index uint64) replicaMark {
		return replicaMark{machine.ErasureMark{Number: number, Index: index}, g}
	}
	m := at(5, 50)
	for name, c := range map[string]struct {
		purged, now marks
		want        uint64
	}{
		"no purge yet":             {nil, marks{0: m}, 0},
		"clean":                    {marks{0: m, 1: m}, marks{0: m, 1: m}, 5},
		"a later erasure":          {marks{0: m, 1: m}, marks{0: at(6, 60), 1: at(6, 60)}, 5},
		"a late entry":             {marks{0: m, 1: m}, marks{0: m, 1: at(5, 51)}, 4},
		"a replica was behind":     {marks{0: m, 1: at(3, 30)}, marks{0: m, 1: m}, 3},
		"and was deleted since":    {marks{0: m, 1: at(3, 30)}, marks{0: m}, 3},
		"a new replica":            {marks{0: m}, marks{0: m, 1: m}, 0},
		"a replica that is closed": {marks{0: m, 1: {}}, marks{0: m, 1: {}}, 0},
	} {
		if got := cleanThrough(c.purged, c.now); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
