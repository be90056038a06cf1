package cluster

import (
	"slices"
	"strings"
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sixShards is a healthy cluster of three nodes.
func sixShards() StatusJSON {
	s := StatusJSON{NodeID: "n1-0001", ReplicasAsked: 3}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.Nodes = append(s.Nodes, nodeJSON{ID: name + "-0001", Name: name, Reachable: true})
	}
	for id := range uint32(7) {
		one := int32(1)
		g := shardJSON{ID: id, Leader: "n1-0001", Formed: true, FailureTolerance: &one}
		for _, n := range s.Nodes {
			g.Replicas = append(g.Replicas, replicaJSON{NodeID: n.ID, NodeName: n.Name, State: "follower"})
		}
		if id == 0 {
			s.Catalog = g
		} else {
			s.Shards = append(s.Shards, g)
		}
	}
	return s
}

// TestStatusSaysOnceWhatIsSoWithManyShards: a problem of many shards is one sentence, since a cluster
// has up to 1,024 of them.
func TestStatusSaysOnceWhatIsSoWithManyShards(t *testing.T) {
	if got := statusProblems(sixShards()); len(got) != 0 {
		t.Fatalf("a healthy cluster has problems: %q", got)
	}
	none, all := int32(0), func(change func(g *shardJSON)) func(s *StatusJSON) {
		return func(s *StatusJSON) {
			for i := range s.Shards {
				change(&s.Shards[i])
			}
		}
	}
	for name, c := range map[string]struct {
		change func(s *StatusJSON)
		want   []string
	}{
		"one without a leader": {func(s *StatusJSON) { s.Shards[1].Leader, s.Shards[1].NoLeader = "", "n1 is down" }, []string{"shard 2 has no leader: n1 is down"}},
		"no leaders":           {all(func(g *shardJSON) { g.Leader, g.NoLeader = "", "n1 is down" }), []string{"shards 1, 2, 3, 4, 5 and 1 more have no leader: n1 is down"}},
		"two copies": {all(func(g *shardJSON) { g.Replicas = g.Replicas[:2] }),
			[]string{"shards 1, 2, 3, 4, 5 and 1 more have 2 replicas of the 3 asked for each"}},
		"a voter of the catalog and of two shards is away": {func(s *StatusJSON) {
			s.Catalog.FailureTolerance, s.Shards[0].FailureTolerance, s.Shards[4].FailureTolerance = &none, &none, &none
		}, []string{"catalog and shards 1, 5 survive fewer failures than the 1 that 3 replicas should survive"}},
		"while it is formed": {all(func(g *shardJSON) { g.Formed, g.Leader = false, "" }),
			[]string{"shards 1, 2, 3, 4, 5 and 1 more are not formed yet"}},
	} {
		s := sixShards()
		c.change(&s)
		if got := statusProblems(s); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestStatusHasNoNullLists: an answer without content gives empty lists in JSON.
func TestStatusHasNoNullLists(t *testing.T) {
	s := statusToJSON(nil)
	if s.Problems == nil || s.Nodes == nil || s.Shards == nil || s.Catalog.Replicas == nil {
		t.Errorf("a list is null in %+v", s)
	}
}

// TestAPlanThatWaitsIsNotSettled: operators run 'plan --wait' between two steps, so it must not return
// while the plan waits for a node or a leader.
func TestAPlanThatWaitsIsNotSettled(t *testing.T) {
	change := []*spexv1.PlanChange{{Shard: 1}}
	wait := []*spexv1.PlanWait{{Shard: 1, Why: "shard 1 should have 3 replicas, and there are only 2 nodes to hold one: add a node"}}
	for _, c := range []struct {
		plan *spexv1.GetPlanResponse
		want string
	}{
		{&spexv1.GetPlanResponse{}, ""},
		{&spexv1.GetPlanResponse{Paused: true}, ""},
		{&spexv1.GetPlanResponse{Steps: change, Waiting: wait}, "1 change left"},
		{&spexv1.GetPlanResponse{Running: change}, "1 change left"},
		{&spexv1.GetPlanResponse{Waiting: wait}, "the cluster waits for something"},
		{&spexv1.GetPlanResponse{Waiting: wait, Paused: true}, "the placement is paused"},
	} {
		if got := planLeft(c.plan); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%v: %q, want %q", c.plan, got, c.want)
		}
	}
}

func TestStatusReportsMemory(t *testing.T) {
	for level, want := range map[typesv1.MemoryLevel]string{
		typesv1.MemoryLevel_MEMORY_LEVEL_UNSPECIFIED: "",
		typesv1.MemoryLevel_MEMORY_LEVEL_OK:          "",
		typesv1.MemoryLevel_MEMORY_LEVEL_LOW:         "node n1 is short of memory: 60 of 400 MiB free",
		typesv1.MemoryLevel_MEMORY_LEVEL_STOP:        "node n1 is nearly out of memory, and its shards refuse new instances: 60 of 400 MiB free",
		typesv1.MemoryLevel_MEMORY_LEVEL_FULL:        "node n1 is out of memory, and its shards refuse new instances, steps and specifications: 60 of 400 MiB free",
	} {
		n := nodeToJSON(&spexv1.NodeStatus{Id: "n1-0001", Name: "n1", Memory: &typesv1.Memory{Level: level, FreeBytes: 60 << 20, TotalBytes: 400 << 20}})
		if got := memoryProblem(n); got != want {
			t.Errorf("%v: %q, want %q", level, got, want)
		}
	}
}

func TestStatusAdvisesToRemoveNoNodeThatRuns(t *testing.T) {
	for _, c := range []struct {
		gossip   string
		callsOut bool
		want     string
	}{
		{"dead", true, "open its peer port 10.0.0.3:7500"},
		{"alive", false, "open its peer port 10.0.0.3:7500"},
		{"dead", false, "spex cluster remove n3-0001"},
	} {
		s := sixShards()
		s.Nodes[2] = nodeToJSON(&spexv1.NodeStatus{Id: "n3-0001", Name: "n3", PeerAddress: "10.0.0.3:7500", Gossip: c.gossip, CallsOut: c.callsOut})
		if got := statusProblems(s); len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("gossip says %s, calls out %t: %q", c.gossip, c.callsOut, got)
		}
	}
}

func TestAMinorityAdvisesNoRemoval(t *testing.T) {
	s := sixShards()
	s.Nodes[1].Reachable = false
	s.Nodes[2].Reachable = false
	got := strings.Join(statusProblems(s), "\n")
	if !strings.HasPrefix(got, "this is only the view of n1, which reaches 1 of 3 nodes") || strings.Contains(got, "remove") {
		t.Error(got)
	}
}

func TestReplacedNodesMakeNoMinority(t *testing.T) {
	s := sixShards()
	for _, n := range s.Nodes {
		s.Nodes = append(s.Nodes, nodeJSON{ID: n.Name + "-lost", Name: n.Name})
	}
	got := strings.Join(statusProblems(s), "\n")
	if strings.Contains(got, "only the view") || !strings.Contains(got, "spex cluster remove n1-lost") {
		t.Error(got)
	}
}
