package cluster

import (
	"testing"

	"github.com/spexio/spex/cluster/plan"
)

func TestWhatASplitWaitsFor(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*plan.Node, *plan.Group)
		may    bool
	}{
		"nothing":              {func(*plan.Node, *plan.Group) {}, true},
		"a replica is away":    {func(_ *plan.Node, g *plan.Group) { g.Replicas[0] = plan.Replica{Node: "n1"} }, true},
		"a replica catches up": {func(_ *plan.Node, g *plan.Group) { g.Replicas[0].Applied-- }, false},
		"no leader":            {func(_ *plan.Node, g *plan.Group) { g.Leader = "" }, false},
		"members change":       {func(_ *plan.Node, g *plan.Group) { g.Busy = true }, false},
		"a disk is short":      {func(n *plan.Node, _ *plan.Group) { n.Short = true }, false},
	} {
		n := plan.Node{ID: "n1"}
		g := plan.Group{Leader: "n2", Commit: 1000, Placed: []string{"n1", "n2"}, Replicas: []plan.Replica{{Node: "n1", Reachable: true, Applied: 1000 - splitLag}}}
		tt.change(&n, &g)
		if got := maySplit(plan.State{Nodes: []plan.Node{n}}, g); got != tt.may {
			t.Errorf("%s: may split: %t", name, got)
		}
	}
}

func TestRepairsComeBeforeSplits(t *testing.T) {
	well, lost := plan.State{Nodes: []plan.Node{{Alive: true}}}, plan.State{Nodes: []plan.Node{{Alive: true}, {}}}
	if move := make([]plan.Change, 1); !mayRepair(lost, move) || mayRepair(well, move) || mayRepair(lost, nil) {
		t.Error("only changes while a node is lost go first")
	}
}
