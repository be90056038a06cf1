package placer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/filesys"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

func TestWhatASplitWaitsFor(t *testing.T) {
	const size = 100 << 20
	type facts struct {
		node                *plan.Node
		group               *plan.Group
		lead, own, neighbor *peerv1.GroupStatus
		files               map[string]filesys.Limit
	}
	for want, change := range map[string]func(facts){
		"":                           func(facts) {},
		"one is away":                func(f facts) { f.group.Replicas[0] = plan.Replica{Node: "n1"} },
		"one is 257 entries behind":  func(f facts) { f.group.Replicas[0].Applied-- },
		"one is behind: it is stuck": func(f facts) { f.lead.Laggards = []*peerv1.Laggard{{Node: "n1", Why: "it is stuck"}} },
		"one could not start again":  func(f facts) { f.files["n1"]-- },
		"it has no leader":           func(f facts) { f.group.Leader = "" },
		"are being moved":            func(f facts) { f.group.Busy = true },
		"one has too little room":    func(f facts) { f.node.Short = true },
		"one needs":                  func(f facts) { f.own.StateBytes++ },
		"of disk space for it":       func(f facts) { f.neighbor.UnsweptBytes = 1 },
	} {
		state := plan.State{Nodes: []plan.Node{{ID: "n1", Name: "one"}}, Groups: []plan.Group{
			{ID: 1, Leader: "n2", Commit: 1000, Placed: []string{"n1", "n2"}, Replicas: []plan.Replica{{Node: "n1", Reachable: true, Applied: 1000 - splitLag}}},
			{ID: 2},
		}}
		f := facts{&state.Nodes[0], &state.Groups[0], &peerv1.GroupStatus{}, &peerv1.GroupStatus{StateBytes: size}, &peerv1.GroupStatus{StateBytes: size}, map[string]filesys.Limit{"n1": 140}}
		change(f)
		seen := memory{
			facts: route.Replicas{{Node: "n2", Group: 1}: f.lead, {Node: "n1", Group: 1}: f.own, {Node: "n1", Group: 2}: f.neighbor},
			room:  map[string]uint64{"n1": splitBytes(size)}, files: f.files,
		}
		due, wait := nextSplit(catalog.Layout{Slots: []machine.Slots{{End: 10000}, {First: 10000, End: 16384}}, Wanted: 3}, state, seen)
		if (due != nil) != (want == "") || (wait.Why == "") != (want == "") || !strings.Contains(wait.Why, want) {
			t.Errorf("the split %v is due, and %q waits; want %q", due, wait.Why, want)
		}
	}
}

func TestWhichNumbersOfShardsAreRefused(t *testing.T) {
	state := plan.State{Settings: plan.Settings{Replicas: 2}, Nodes: []plan.Node{{ID: "n1", Name: "one"}, {ID: "n2"}, {ID: "n3"}, {ID: "n4"}}}
	fiveReplicas := memory{files: map[string]filesys.Limit{"n1": 158}}
	for _, c := range []struct {
		seen   memory
		shards uint32
		want   string
	}{
		{fiveReplicas, 10, "<nil>"},
		{fiveReplicas, 12, "one could not start again: the process may open 158 files, but its 6 shards need at least 164"},
	} {
		if err := checkSplitsFit(catalog.Layout{Slots: []machine.Slots{machine.AllSlots()}, Wanted: c.shards}, state, c.seen); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%d shards: %v, want %q", c.shards, err, c.want)
		}
	}
}

func TestRepairsComeBeforeSplits(t *testing.T) {
	well, lost := plan.State{Nodes: []plan.Node{{Alive: true}}}, plan.State{Nodes: []plan.Node{{Alive: true}, {}}}
	if move := make([]plan.Change, 1); !mayRepair(lost, move) || mayRepair(well, move) || mayRepair(lost, nil) {
		t.Error("only changes while a node is lost go first")
	}
}
