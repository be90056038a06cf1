package plan

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/ring"
)

// zoned returns a new cluster whose nodes are in three zones in turn.
func zoned(b *testing.B, nodes, shards int) State {
	s := State{Settings: Settings{Replicas: 3, DeadAfter: time.Minute, MaxConcurrent: 4}}
	grow(&s, nodes)
	sets, err := FirstShards(s.Nodes, shards, 3)
	if err != nil {
		b.Fatal(err)
	}
	for i, set := range sets {
		g := firstGroup(uint32(i+1), set[0], set)
		g.Placed = set
		s.Groups = append(s.Groups, g)
	}
	return s
}

func grow(s *State, to int) {
	for v := len(s.Nodes); v < to; v++ {
		s.Nodes = append(s.Nodes, Node{ID: fmt.Sprintf("n%03d", v), Zone: string(rune('a' + v%3)), Alive: true})
	}
}

// double splits each shard. A child begins on the nodes of its parent.
func double(s *State) {
	for _, g := range s.Groups {
		g.ID = uint32(len(s.Groups) + 1)
		s.Groups = append(s.Groups, g)
	}
}

// BenchmarkHundredNodes simulates changes that end with 100 nodes in three zones and 1,024 shards. Its time is that of one
// round of the planner. It reports how many replicas are copied, as a number and as a part of all, the fewest copies that
// give the nodes their final numbers, and the fewest and most replicas and leaders of a node in the end.
func BenchmarkHundredNodes(b *testing.B) {
	for _, c := range []struct {
		name          string
		nodes, shards int
		change        func(*State)
	}{
		{"new", 100, ring.MaxShards, func(*State) {}},
		{"one joins", 99, ring.MaxShards, func(s *State) { grow(s, 100) }},
		{"ten join", 90, ring.MaxShards, func(s *State) { grow(s, 100) }},
		{"one leaves", 101, ring.MaxShards, func(s *State) { s.Nodes[100].State = Decommissioning }},
		{"shards double", 100, ring.MaxShards / 2, double},
		{"both double", 50, ring.MaxShards / 2, func(s *State) { grow(s, 100); double(s) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := zoned(b, c.nodes, c.shards)
			c.change(&s)
			for b.Loop() {
				Next(s)
			}
			sim, copied := newSimulation(s), 0
			for _, step := range Steps(s) {
				if sim.apply(step); step.Kind == Place {
					copied++
				}
			}
			if risks := ZoneRisks(sim.state); len(risks) > 0 {
				b.Errorf("in the end: %s", risks[0].Why)
			}
			before, held, led, least := (&world{s: s}).held(), (&world{s: sim.state}).held(), map[string]int{}, 0
			for id, k := range held {
				led[id], least = 0, least+max(k-before[id], 0)
			}
			for _, g := range sim.state.Groups {
				led[g.Leader]++
			}
			b.ReportMetric(float64(copied), "copied")
			b.ReportMetric(100*float64(copied)/float64(3*len(s.Groups)), "copied-%")
			b.ReportMetric(float64(least), "copied-least")
			for name, counts := range map[string]map[string]int{"held": held, "led": led} {
				all := slices.Sorted(maps.Values(counts))
				b.ReportMetric(float64(all[0]), name+"-min")
				b.ReportMetric(float64(all[len(all)-1]), name+"-max")
			}
		})
	}
}
