package plan

// leads decides which node should lead each shard. It spreads the leaderships as evenly as the
// replica sets allow. Among the most even ways, it chooses one that needs the fewest transfers. So
// each finished transfer leaves one less to do, and the plan converges although it is computed
// again after each transfer; targets works in the same way. leads leaves out a shard that no node
// may lead now, or that cannot be changed.
func (p *planner) leads(targets map[uint32][]string) map[uint32]string {
	at := make(map[string]int, len(p.eligible))
	for v, id := range p.eligible {
		at[id] = v
	}
	var groups []*Group
	sp := newSpread(len(p.eligible))
	for _, g := range p.shards {
		if p.blocked(g) != "" {
			continue
		}
		may := p.mayLead(g, targets[g.ID])
		if g.Busy && p.isEligible[g.Leader] {
			may = []string{g.Leader} // a transfer may be under way, to an unknown node: count the present leader
		}
		if len(may) == 0 {
			continue
		}
		cost := make([]int64, len(p.eligible))
		for v := range cost {
			cost[v] = impossible
		}
		for _, id := range may {
			cost[at[id]] = costAdd
			if id == g.Leader {
				cost[at[id]] = 0
			}
		}
		groups = append(groups, g)
		sp.add(cost)
	}
	if !sp.keepAll() {
		for gi := range groups {
			sp.assign(gi)
		}
	}
	lead := make(map[uint32]string, len(groups))
	for gi, g := range groups {
		lead[g.ID] = p.eligible[sp.sets[gi][0]]
	}
	return lead
}

// mayLead returns the nodes that may lead a shard: the Active voters of the target that are up to
// date. The present leader always counts as up to date. A node that does not serve clients yet is
// among them only if there is no other: it would pass requests on, and may still be busy with its start.
func (p *planner) mayLead(g *Group, target []string) []string {
	var ids, starting []string
	for _, id := range target {
		r := g.replica(id)
		if r == nil || !r.Voter || p.nodes[id].State != Active {
			continue
		}
		switch n := p.nodes[id]; {
		case id == g.Leader:
			ids = append(ids, id)
		case !r.Reachable || r.CaughtUpFor <= 0 || !n.Alive || n.Away:
		case n.TransferPause > 0:
		case n.NotReady != "":
			starting = append(starting, id)
		default:
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return starting
	}
	return ids
}
