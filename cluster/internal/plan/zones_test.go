package plan

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/ring"
)

// someZones draws the zones of some nodes, among them nodes without one.
func someZones(t *rapid.T, least, most int) []string {
	return rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "a", "b", "c", "d", ""}), least, most).Draw(t, "zones")
}

// excess returns how badly a set of nodes is spread: the first voter more than a zone may hold counts 1, the second 2, and so on.
func excess(zones []string) (sum int) {
	may, in := max((len(zones)-1)/2, 1), map[string]int{}
	for _, zone := range zones {
		if in[zone]++; zone != "" && in[zone] > may {
			sum += in[zone] - may
		}
	}
	return sum
}

// subsets returns all ways to choose k of n nodes.
func subsets(n, k int) (all [][]int) {
	for set := range uint(1) << n {
		if bits.OnesCount(set) == k {
			var nodes []int
			for v := range n {
				if set>>v&1 == 1 {
					nodes = append(nodes, v)
				}
			}
			all = append(all, nodes)
		}
	}
	return all
}

func pick(zones []string, nodes []int) (out []string) {
	for _, v := range nodes {
		out = append(out, zones[v])
	}
	return out
}

// leastExcess tries all ways to place a group.
func leastExcess(zones []string, voters int) int {
	least := 1 << 30
	for _, nodes := range subsets(len(zones), voters) {
		least = min(least, excess(pick(zones, nodes)))
	}
	return least
}

// With few nodes and shards the test can try all spreads: none is better for the zones, none that is as good is more even,
// and none that is as even needs fewer new replicas.
func TestTargetsAreTheBestWithZones(t *testing.T) {
	long.Checks(t, 150)
	rapid.Check(t, func(t *rapid.T) {
		rng, zones := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 3)), someZones(t, 3, 6)
		k := min(rapid.IntRange(2, 5).Draw(t, "replicas"), len(zones))
		choices := subsets(len(zones), k)
		s := State{Settings: Settings{Replicas: k}}
		for v, zone := range zones {
			s.Nodes = append(s.Nodes, Node{ID: fmt.Sprint(v), Zone: zone, Alive: true})
		}
		var held [][]int
		for id := range rapid.IntRange(1, 3).Draw(t, "shards") {
			held = append(held, choices[rng.IntN(len(choices))][:k-rng.IntN(4)/3])
			g := Group{ID: uint32(id + 1)}
			for _, v := range held[id] {
				g.Replicas = append(g.Replicas, Replica{Node: fmt.Sprint(v), Voter: true, Reachable: true})
			}
			s.Groups = append(s.Groups, g)
		}
		score := func(sets [][]int) (score [3]int) {
			var load [6]int
			for gi, set := range sets {
				score[0] += excess(pick(zones, set))
				for _, v := range set {
					score[1] += 2*load[v] + 1
					if load[v]++; !slices.Contains(held[gi], v) {
						score[2]++
					}
				}
			}
			return score
		}
		best := [3]int{1 << 30}
		var try func(sets [][]int)
		try = func(sets [][]int) {
			if len(sets) < len(held) {
				for _, set := range choices {
					try(append(sets, set))
				}
			} else if got := score(sets); slices.Compare(got[:], best[:]) < 0 {
				best = got
			}
		}
		try(nil)
		targets, sets := newPlanner(s).targets(), make([][]int, len(held))
		for gi := range held {
			for _, id := range targets[uint32(gi+1)] {
				sets[gi] = append(sets[gi], int(id[0]-'0'))
			}
		}
		if got := score(sets); got != best {
			t.Fatalf("from %v to %v: excess, squares and new replicas are %v, the best are %v", held, sets, got, best)
		}
	})
}

func (w *world) zonesOfVoters(g *Group) (zones []string) {
	for _, r := range g.Replicas {
		if r.Voter {
			zones = append(zones, w.node(r.Node).Zone)
		}
	}
	return zones
}

// Nodes fail, join and change their zones while changes fail and take time. Every change is safe. In the end every group is
// spread as well as it can be, and the risks are those that the loss of each zone shows.
func TestZonesEndWell(t *testing.T) {
	long.Checks(t, 30)
	rapid.Check(t, func(t *rapid.T) {
		zones := someZones(t, 1, 7)
		w := newWorld(rapid.Uint64().Draw(t, "seed"), len(zones), rapid.IntRange(1, 10).Draw(t, "shards"), rapid.IntRange(1, 5).Draw(t, "replicas"))
		for v, zone := range zones {
			w.s.Nodes[v].Zone = zone
		}
		w.lossy = true
		for range rapid.IntRange(0, 40).Draw(t, "rounds") {
			if fault := rapid.IntRange(0, 50).Draw(t, "fault"); fault <= 14 {
				w.disturb(fault)
			} else if fault <= 20 {
				w.s.Nodes[w.rng.IntN(len(w.s.Nodes))].Zone = zones[w.rng.IntN(len(zones))]
			}
			w.round(t)
			w.tick(time.Duration(rapid.IntRange(0, 20).Draw(t, "seconds")) * time.Second)
		}
		w.heal()
		w.converge(t)
		w.checkZones(t)
	})
}

func (w *world) checkZones(t rapid.TB) {
	w.s.Nodes = slices.DeleteFunc(w.s.Nodes, func(n Node) bool { return n.State == Removed })
	var zones []string
	for _, n := range w.s.Nodes {
		zones = append(zones, n.Zone)
	}
	risks := ZoneRisks(w.s)
	for _, g := range w.s.Groups {
		voters := w.zonesOfVoters(&g)
		least := leastExcess(zones, len(voters))
		if g.ID == 0 && len(voters) >= 3 && leastExcess(zones, 3) == 0 {
			least = 0
		}
		if excess(voters) != least || g.ID != 0 && len(voters) != min(w.s.Settings.Replicas, len(zones)) {
			t.Fatalf("group %d has its voters in %q of %q\n%s", g.ID, voters, zones, w)
		}
		for _, zone := range []string{"a", "b", "c", "d"} {
			left := len(slices.DeleteFunc(slices.Clone(voters), func(z string) bool { return z == zone }))
			told := slices.ContainsFunc(risks, func(r ZoneRisk) bool { return r.Zone == zone && slices.Contains(r.Groups, g.ID) && !r.Avoidable })
			if told != (left <= len(voters)/2) {
				t.Fatalf("group %d in %q, zone %s: the risks are %+v", g.ID, voters, zone, risks)
			}
		}
	}
}

// While a cluster in three zones grows, a group that has its number of voters has them in different zones.
func TestMovesKeepTheZonesApart(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 15)
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(rapid.Uint64().Draw(t, "seed"), 3, rapid.IntRange(1, 8).Draw(t, "shards"), 3)
		for v, zone := range append([]string{"a", "b", "c"}, someZones(t, 1, 6)...) {
			if v >= 3 {
				w.join()
			}
			w.s.Nodes[v].Zone = zone
		}
		for range 30 * len(w.s.Groups) {
			w.round(t)
			w.tick(10 * time.Second)
			for _, g := range w.s.Groups {
				if voters := w.zonesOfVoters(&g); len(voters)%2 == 1 && excess(voters) > 0 {
					t.Fatalf("group %d has its voters in %q\n%s", g.ID, voters, w)
				}
			}
		}
		w.checkZones(t)
	})
}

// A new cluster is placed so that the planner has nothing to do. Without zones, it is placed as the ring says.
func TestFirstPlacementIsFinal(t *testing.T) {
	long.Checks(t, 40)
	rapid.Check(t, func(t *rapid.T) {
		zones, shards, replicas := someZones(t, 1, 9), rapid.IntRange(1, 20).Draw(t, "shards"), rapid.IntRange(1, 5).Draw(t, "replicas")
		w := newWorld(1, len(zones), shards, replicas)
		var ids []string
		for _, n := range w.s.Nodes {
			ids = append(ids, n.ID)
		}
		plain, _ := FirstShards(w.s.Nodes, shards, replicas)
		byRing, _ := ring.Place(ids, shards, replicas)
		for v, zone := range zones {
			w.s.Nodes[v].Zone = zone
		}
		sets, err := FirstShards(w.s.Nodes, shards, replicas)
		if err != nil {
			t.Fatal(err)
		}
		catalog := firstGroup(0, ids[0], FirstVoters(w.s.Nodes))
		for _, id := range ids {
			if catalog.replica(id) == nil {
				catalog.Replicas = append(catalog.Replicas, Replica{Node: id, Reachable: true})
			}
		}
		w.s.Groups = []Group{catalog}
		for i, set := range sets {
			g := firstGroup(uint32(i+1), set[0], set)
			if g.Placed = set; !slices.Equal(plain[i], byRing.Replicas(g.ID)) {
				t.Fatalf("without zones shard %d is on %v, and the ring has it on %v", g.ID, plain[i], byRing.Replicas(g.ID))
			}
			w.s.Groups = append(w.s.Groups, g)
		}
		if steps := Steps(w.s); len(steps) > 0 {
			t.Fatalf("a new cluster begins with %v\n%s", steps, w)
		}
		w.checkZones(t)
	})
}
