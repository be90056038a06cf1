package plan

import "slices"

// spread assigns groups to nodes: each call of assign gives a group one more node. It minimises the
// crowding of zones, then the sum of the squares of the loads and, among such assignments, the sum of the costs. It is a
// minimum cost flow, found by cheapest augmenting paths. The caller names nodes and groups by their
// indexes.
type spread struct {
	// zones may be left out. Else voters is how many nodes each group will get.
	zones  zoning
	voters int

	cost [][]int64 // by group and node
	sets [][]int   // the nodes of each group so far
	held [][]int   // the groups of each node so far, sorted
	load []int     // the number of groups of each node so far
	// push[v*n+w] is the cheapest way to move some group from node v to node w. stale marks the
	// nodes v whose entries must be computed again before they are used.
	push  []move
	stale []bool
	// scratch is for crowding.
	scratch []int64
}

type move struct {
	cost  int64
	group int
}

func newSpread(nodes int) *spread {
	return &spread{held: make([][]int, nodes), load: make([]int, nodes), push: make([]move, nodes*nodes), stale: slices.Repeat([]bool{true}, nodes)}
}

// add adds a group with its cost on each node.
func (sp *spread) add(cost []int64) {
	sp.cost = append(sp.cost, cost)
	sp.sets = append(sp.sets, nil)
}

// crowding returns, for each zone, what it costs if a group gets one more node there. It returns nil if zones make no
// difference. The result is valid until the next call.
func (sp *spread) crowding(group int) []int64 {
	if !sp.zones.shared() {
		return nil
	}
	sp.scratch = append(sp.scratch[:0], make([]int64, len(sp.zones.size))...)
	for _, v := range sp.sets[group] {
		zone := sp.zones.of[v]
		sp.scratch[zone] = costCrowded * crowding(sp.zones.count(sp.sets[group], zone)+1, sp.voters)
	}
	return sp.scratch
}

// keepAll puts every group on the one node where it costs nothing, if every group has such a node
// and the load is then even. This is the usual case, and needs no search.
func (sp *spread) keepAll() bool {
	load := make([]int, len(sp.load))
	for _, cost := range sp.cost {
		v := slices.Index(cost, 0)
		if v < 0 {
			return false
		}
		load[v]++
	}
	if len(load) > 0 && slices.Max(load)-slices.Min(load) > 1 {
		return false
	}
	for gi, cost := range sp.cost {
		sp.sets[gi] = []int{slices.Index(cost, 0)}
	}
	return true
}

// assign adds a node to a group, along the cheapest path. It returns false if there is no path.
func (sp *spread) assign(group int) bool {
	n := len(sp.load)
	dist := make([]int64, n)
	came := make([]int, n) // came[w] is the node before w on the path, -1 if w is the first
	queued := make([]bool, n)
	var queue []int
	more := sp.crowding(group)
	for v := range n {
		dist[v], came[v] = impossible, -1
		if c := sp.cost[group][v]; c < impossible && !slices.Contains(sp.sets[group], v) {
			if more != nil {
				c += more[sp.zones.of[v]]
			}
			dist[v], queued[v] = c, true
			queue = append(queue, v)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		v := queue[0]
		queued[v] = false
		sp.refresh(v)
		here := dist[v]
		for w, m := range sp.push[v*n : (v+1)*n] {
			if here+m.cost >= dist[w] || m.cost >= impossible {
				continue
			}
			dist[w], came[w] = here+m.cost, v
			if !queued[w] {
				queued[w] = true
				queue = append(queue, w)
			}
		}
	}
	best, bestCost := -1, int64(0)
	for v := range n {
		if c := dist[v] + costUneven*int64(sp.load[v]); dist[v] < impossible && (best < 0 || c < bestCost) {
			best, bestCost = v, c
		}
	}
	if best < 0 {
		return false
	}
	sp.load[best]++
	for v := best; ; v = came[v] {
		if came[v] < 0 {
			sp.sets[group] = append(sp.sets[group], v)
			sp.hold(v, group)
			sp.touch(group)
			return true
		}
		g := sp.push[came[v]*n+v].group
		sp.touch(g)
		sp.sets[g][slices.Index(sp.sets[g], came[v])] = v
		sp.held[came[v]] = slices.DeleteFunc(sp.held[came[v]], func(other int) bool { return other == g })
		sp.hold(v, g)
		sp.stale[v] = true
	}
}

func (sp *spread) hold(v, group int) {
	at, _ := slices.BinarySearch(sp.held[v], group)
	sp.held[v] = slices.Insert(sp.held[v], at, group)
}

// touch marks the entries in push as stale for all nodes of a group.
func (sp *spread) touch(group int) {
	for _, v := range sp.sets[group] {
		sp.stale[v] = true
	}
}

// refresh computes the entries of node v in push, if they are stale.
func (sp *spread) refresh(v int) {
	if !sp.stale[v] {
		return
	}
	sp.stale[v] = false
	n := len(sp.load)
	row := sp.push[v*n : (v+1)*n]
	for w := range row {
		row[w] = move{cost: impossible}
	}
	for _, gi := range sp.held[v] {
		set, more := sp.sets[gi], sp.crowding(gi)
		if more != nil {
			// A move out of the zone gains what the group's last node there has cost. A move within it changes nothing.
			home := sp.zones.of[v]
			gain := costCrowded * crowding(sp.zones.count(set, home), sp.voters)
			for zone := range more {
				more[zone] -= gain
			}
			more[home] = 0
		}
		for w, c := range sp.cost[gi] {
			if c >= impossible {
				continue
			}
			if c -= sp.cost[gi][v]; more != nil {
				c += more[sp.zones.of[w]]
			}
			if c < row[w].cost && !slices.Contains(set, w) {
				row[w] = move{cost: c, group: gi}
			}
		}
	}
}
