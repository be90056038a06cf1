package plan

import (
	"cmp"
	"slices"
)

// catalogVoters returns how many voters the catalog should have. Four voters survive no more
// failures than three, so the result is never four. But if there are only two nodes, both vote, so
// that every write is on two disks. Three voters are also better than five if only they survive the loss of a zone.
func (p *planner) catalogVoters() int {
	var ids []string
	for id, node := range p.nodes {
		if (node.State == Active || node.State == Draining) && !p.superseded(node) {
			ids = append(ids, id)
		}
	}
	n, zones := min(len(ids), maxCatalogVoters), p.zoning(ids)
	if n == 4 || !zones.suffices(n) && zones.suffices(3) {
		n = 3
	}
	return n
}

// catalogTarget returns the nodes that should have a vote in the catalog, sorted by id. It spreads them
// over the zones, and otherwise prefers the leader, then voters that may keep their vote, then the nodes that are most up to date.
func (p *planner) catalogTarget() []string {
	g := p.catalog
	var pool []string
	for _, id := range p.eligible {
		if r := g.replica(id); r != nil && r.Voter || p.acceptsNew(id) && !p.nodes[id].Away {
			pool = append(pool, id)
		}
	}
	for id, n := range p.nodes {
		// The catalog continues on a full disk, so the node keeps its vote there.
		if r := g.replica(id); n.Full && n.Alive && !p.leaves(id) && r != nil && r.Voter {
			pool = append(pool, id)
		}
	}
	slices.Sort(pool)
	value := func(id string) int {
		r := g.replica(id)
		switch {
		case id == g.Leader:
			return 0
		case r == nil:
			return 5
		case r.Voter && r.Reachable:
			return 1
		case r.Voter:
			return 2
		case r.CaughtUpFor > 0:
			return 3
		}
		return 4
	}
	slices.SortStableFunc(pool, func(a, b string) int { return cmp.Compare(value(a), value(b)) })
	// Each node is as bad as the crowding that it adds to the better nodes of its zone.
	voters, zones := min(len(pool), p.catalogVoters()), p.zoning(pool)
	crowded, inZone := map[string]int64{}, make([]int, len(zones.size))
	for v, id := range pool {
		inZone[zones.of[v]]++
		crowded[id] = crowding(inZone[zones.of[v]], voters)
	}
	slices.SortStableFunc(pool, func(a, b string) int { return cmp.Compare(crowded[a], crowded[b]) })
	return slices.Sorted(slices.Values(pool[:voters]))
}

// catalogStep decides the next step of the catalog.
func (p *planner) catalogStep() step {
	g := p.catalog
	if why := p.blocked(g); why != "" {
		return p.waitAlike(g, g.Leader, why)
	}
	target := p.catalogTarget()
	lead := p.catalogLead(target)
	if st, ok := p.leaveLeader(g, lead); ok {
		return st
	}
	if st, ok := p.catalogMembers(); ok {
		return st
	}
	coming, going := p.pending(g, target)
	voters, _ := g.quorum()
	var held step
	if len(going) > 0 && (len(coming) == 0 || voters > len(target)) {
		st := p.dropVoter(g, target, going, lead)
		if st.change != nil || len(coming) == 0 {
			held = st
		}
	}
	if held.change == nil && len(coming) > 0 {
		held = p.advanceReplica(g, target, coming[0], going, lead)
	}
	if held.change == nil && held.wait == nil && lead == "" && p.nodes[g.Leader].State != Active {
		held = p.noLeader(g)
	}
	if held.change == nil {
		// The remaining changes do not concern the voters of the catalog.
		if st, ok := p.forgetNode(); ok {
			return st
		}
	}
	held.group = g
	held.starts, held.flows = false, false // the limits on copies do not apply: the catalog is small
	return held
}

// catalogLead returns the node that should lead the catalog: the present leader if it may stay,
// otherwise another voter. It returns "" if no node may lead the catalog now.
func (p *planner) catalogLead(target []string) string {
	may := p.mayLead(p.catalog, target)
	if len(may) == 0 || slices.Contains(may, p.catalog.Leader) {
		return p.catalog.Leader[:len(p.catalog.Leader)*min(len(may), 1)]
	}
	return may[0]
}

// catalogMembers returns a step that adds one node without a replica of the catalog to the
// catalog's group, if there is such a node.
func (p *planner) catalogMembers() (step, bool) {
	for _, id := range p.eligible {
		if p.catalog.replica(id) == nil && p.alive(id) {
			return p.change(p.catalog, rankGoOn, AddNonvoter, id, "every node has the catalog"), true
		}
	}
	return step{}, false
}

// forgetNode returns the next step for a node that leaves the cluster for good and no longer holds
// a shard. First the catalog forgets the node while the node still receives the catalog's log, so
// that the node learns of its removal. Then the node leaves the catalog's group.
func (p *planner) forgetNode() (step, bool) {
	var known, gone []string
	for id, n := range p.nodes {
		r := p.catalog.replica(id)
		switch {
		case r != nil && r.Voter || !p.leaves(id) || p.holdsShards(id):
		case n.State != Removed:
			known = append(known, id)
		case r != nil:
			gone = append(gone, id)
		}
	}
	slices.Sort(known)
	slices.Sort(gone)
	switch {
	case len(gone) > 0:
		return p.change(p.catalog, rankGoOn, Remove, gone[0], p.label(gone[0])+" is forgotten"), true
	case len(known) > 0:
		return p.change(p.catalog, rankGoOn, RemoveNode, known[0], p.label(known[0])+" "+p.condition(known[0])+" and no longer holds a shard"), true
	}
	return step{}, false
}

// holdsShards reports whether a node holds, or may hold, a replica of a shard.
func (p *planner) holdsShards(id string) bool {
	for _, g := range p.shards {
		if len(g.Replicas) == 0 || g.replica(id) != nil || slices.Contains(g.Placed, id) {
			return true
		}
	}
	return false
}
