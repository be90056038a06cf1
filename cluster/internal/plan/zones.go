package plan

import (
	"cmp"
	"maps"
	"slices"
)

// zoning has the zones of nodes, which it knows by their indexes. A node without a zone is in a zone of its own: then
// the nodes of a running cluster can get their zones one by one, and nothing moves that would have to move back.
type zoning struct {
	// of has the number of each node's zone, and size the number of nodes in each zone.
	of, size []int
}

func newZoning(names []string) zoning {
	var z zoning
	numbers := map[string]int{}
	for _, name := range names {
		number, known := numbers[name]
		if !known || name == "" {
			number = len(z.size)
			numbers[name] = number
			z.size = append(z.size, 0)
		}
		z.of = append(z.of, number)
		z.size[number]++
	}
	return z
}

// zoning returns the zones of these nodes.
func (p *planner) zoning(ids []string) zoning {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = p.zone(id)
	}
	return newZoning(names)
}

func (p *planner) zone(id string) string {
	if n := p.nodes[id]; n != nil {
		return n.Zone
	}
	return ""
}

// shared reports whether a zone has several nodes. If none has, zones make no difference to placement.
func (z zoning) shared() bool { return len(z.size) < len(z.of) }

// count returns how many of the nodes are in a zone.
func (z zoning) count(nodes []int, zone int) (k int) {
	for _, v := range nodes {
		if z.of[v] == zone {
			k++
		}
	}
	return k
}

// suffices reports whether a group with so many voters can be placed so that it survives the loss of any zone.
func (z zoning) suffices(voters int) bool {
	room := 0
	for _, size := range z.size {
		room += min(size, spare(voters))
	}
	return room >= voters
}

// spare returns how many of so many voters a group can lose and keep its majority.
func spare(voters int) int { return (voters - 1) / 2 }

// crowding returns how bad it is that a group with so many voters has a k-th one in a zone. It is 0 while the group
// survives the loss of the zone, and then grows, so that a group that cannot survive it is still spread as far as possible.
func crowding(k, voters int) int64 { return int64(min(max(k-max(spare(voters), 1), 0), maxCrowding)) }

// zoneMates returns how many other voters of a group are in the zone of a node.
func (p *planner) zoneMates(g *Group, id string) (k int) {
	zone := p.zone(id)
	for _, r := range g.Replicas {
		if zone != "" && r.Voter && r.Node != id && p.zone(r.Node) == zone {
			k++
		}
	}
	return k
}

// even reports whether no better spread than the given one exists. It may miss one that is the best: the search finds
// that out. sets has the nodes of each shard, and load the number of shards of each node.
func (z zoning) even(sets [][]int, load []int) bool {
	if len(load) == 0 {
		return true
	}
	if !z.shared() {
		return slices.Max(load)-slices.Min(load) <= 1
	}
	passes, best := z.passes(sets)
	lo, hi := slices.Repeat([]int{len(sets)}, len(z.size)), make([]int, len(z.size))
	for v, k := range load {
		lo[z.of[v]], hi[z.of[v]] = min(lo[z.of[v]], k), max(hi[z.of[v]], k)
	}
	for from := 0; best && from < len(z.size); from++ {
		for queue, seen := []int{from}, map[int]bool{from: true}; len(queue) > 0; queue = queue[1:] {
			best = best && hi[from]-lo[queue[0]] <= 1
			for to, open := range passes[queue[0]] {
				if open && !seen[to] {
					seen[to], queue = true, append(queue, to)
				}
			}
		}
	}
	return best
}

// passes finds out from which zone to which a replica of some shard can move without more crowding. best is false if a
// move would lessen the crowding.
func (z zoning) passes(sets [][]int) (passes [][]bool, best bool) {
	for range z.size {
		passes = append(passes, make([]bool, len(z.size)))
	}
	for _, set := range sets {
		for to, size := range z.size {
			there := z.count(set, to)
			for _, v := range set {
				if from := z.of[v]; from != to && there < size {
					change := crowding(there+1, len(set)) - crowding(z.count(set, from), len(set))
					if change < 0 {
						return nil, false
					}
					passes[from][to] = passes[from][to] || change == 0
				}
			}
		}
	}
	return passes, true
}

// ZoneRisk names the groups that would have no majority without one zone.
type ZoneRisk struct {
	// Zone is "" for the groups whose risk is not known, since a voter has no zone.
	Zone   string
	Groups []uint32
	// Avoidable reports that the cluster has the nodes to end the risk.
	Avoidable bool
	// Why has sentences for the operator: what is at risk, why, and what to do.
	Why string
}

// ZoneRisks returns the risks by zone, and none if no node has a zone. Groups have one entry for each reason.
func ZoneRisks(s State) []ZoneRisk {
	if !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Zone != "" }) {
		return nil
	}
	p := newPlanner(s)
	groups := p.shards
	if p.catalog != nil {
		groups = append([]*Group{p.catalog}, groups...)
	}
	var risks []ZoneRisk
	note := func(g *Group, zone, why string, avoidable bool) {
		i := slices.IndexFunc(risks, func(r ZoneRisk) bool { return r.Zone == zone && r.Why == why })
		if i < 0 {
			i, risks = len(risks), append(risks, ZoneRisk{Zone: zone, Avoidable: avoidable, Why: why})
		}
		risks[i].Groups = append(risks[i].Groups, g.ID)
	}
	for _, g := range groups {
		voters, _ := g.quorum()
		in := map[string]int{}
		for _, r := range g.Replicas {
			if r.Voter {
				in[p.zone(r.Node)]++
			}
		}
		for _, zone := range slices.Sorted(maps.Keys(in)) {
			if zone == "" {
				note(g, "", "", false)
			} else if in[zone] > spare(voters) {
				why, avoidable := p.whyAtRisk(g)
				note(g, zone, why, avoidable)
			}
		}
	}
	slices.SortStableFunc(risks, func(a, b ZoneRisk) int { return cmp.Compare(a.Zone, b.Zone) })
	for i, r := range risks {
		risks[i].Why = "without zone " + r.Zone + ", " + groupNames(r.Groups) + " would have no majority: " + r.Why
		if r.Zone == "" {
			risks[i].Why = "it is not known whether " + groupNames(r.Groups) + " would survive the loss of a zone: start " + p.list(p.withoutZone()) + " with --zone"
		}
	}
	return risks
}

// whyAtRisk explains why a group does not survive the loss of a zone, and reports whether the planner will change that.
func (p *planner) whyAtRisk(g *Group) (why string, avoidable bool) {
	var usable, closed []string
	for _, id := range p.eligible {
		if r := g.replica(id); p.acceptsNew(id) || r != nil && r.Voter {
			usable = append(usable, id)
		} else {
			closed = append(closed, id)
		}
	}
	voters := min(p.wants(g), len(p.eligible))
	switch zones := p.zoning(usable); {
	case g.ID != 0 && p.asked < 3:
		return "that takes 3 replicas in 3 zones, and the cluster keeps " + count(p.asked, "") + ". Run 'spex cluster placement --replicas 3'", false
	case zones.suffices(voters) && p.s.Settings.Paused:
		return "replicas can move to other zones, but the placement is paused. Run 'spex cluster resume'", true
	case zones.suffices(voters):
		return "replicas are moving to other zones. See 'spex cluster plan'", true
	case p.zoning(p.eligible).suffices(voters):
		return "the other zones need " + p.list(closed) + ", which cannot take replicas now", false
	case len(zones.size) < 3:
		return "that takes nodes in 3 zones, and the cluster has them in " + count(len(zones.size), "") + ". Add a node in another zone", false
	}
	return "the other zones have too few nodes for " + count(voters, "replica") + ". Add a node in another zone", false
}

// withoutZone returns the nodes that have no zone, sorted.
func (p *planner) withoutZone() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.nodes)), func(id string) bool { return p.zone(id) != "" })
}
