package plan

import (
	"slices"
	"time"

	"github.com/spexio/spex/ring"
)

// The costs of keeping and of adding a replica. One unit of costUneven outweighs all new replicas
// together, and one new replica outweighs the costs of keeping all others: there are at most 1,024
// shards of 5 replicas.
const (
	costUneven  = int64(1) << 36  // for each replica that a node gets, times the node's load
	costAdd     = int64(1) << 18  // a new replica
	costSilent  = 8               // to keep a replica that cannot be reached
	costPlaced  = 3               // to keep a replica that is not in the configuration yet
	costLearn   = 2               // to keep a replica without a vote
	costVoter   = 1               // to keep a voter; a leader costs nothing
	costCrowded = int64(1) << 47  // for each unit of crowding in a zone; it outweighs any load
	costSound   = -int64(1) << 51 // to keep a sound replica of a shard that needs repair; it outweighs any crowding
	costGiveUp  = int64(1) << 52  // to keep a replica that giveUp wants to move
	impossible  = int64(1) << 60
	maxCrowding = 8
)

// copyPatience is how long a replica without a vote waits for its node. Such a replica is not complete,
// so another node can take its place at the price of a copy, long before Settings.DeadAfter.
const copyPatience = 30 * time.Second

// giveUp reports whether to move a replica off a node that has been silent for copyPatience. A replica without a vote
// moves. A voter moves only if it holds up a decommission: another voter must leave, and may not before the repair.
func (p *planner) giveUp(g *Group, id string) bool {
	n := p.nodes[id]
	if n.Alive || n.SilentFor < copyPatience {
		return false
	}
	r := g.replica(id)
	return r == nil || !r.Voter || slices.ContainsFunc(g.Replicas, func(o Replica) bool { return o.Voter && o.Reachable && p.leaves(o.Node) })
}

// needsRepair reports whether a shard has a voter whose node is silent, or serves without that replica.
// A node that has missed one request, or that starts or stops, does not change where replicas should be.
func (p *planner) needsRepair(g *Group) bool {
	return slices.ContainsFunc(g.unreachable(), func(id string) bool {
		n := p.nodes[id]
		return n != nil && (!n.Alive || !n.Away && n.NotReady == "")
	})
}

// sound reports whether a node has a working replica of a shard, or is about to get one.
func (p *planner) sound(g *Group, id string) bool {
	r := g.replica(id)
	if r != nil && r.Voter {
		return r.Reachable || id == g.Leader
	}
	return p.alive(id) && (r != nil || slices.Contains(g.Placed, id))
}

// targets returns for every shard the nodes that should hold it, sorted.
//
// Among all the ways to put every shard on the required number of nodes, targets chooses those that spread each shard
// best over the zones, among those the most even, and among those one that needs the fewest new replicas. So the plan converges although it
// is computed again after each step. A shard in the middle of a move has one holder too many, and
// the replica that was already added need not be added again. The number of replicas still to be
// added falls with each addition, whatever targets chooses in the next round.
//
// Repair comes before balance: a shard that needs repair keeps its sound replicas, however uneven that is.
//
// The search is a minimum cost flow from shards to nodes, with a convex cost for the load of a
// node. It assigns replicas one after another along cheapest paths, and a path may move replicas of
// other shards.
func (p *planner) targets() map[uint32][]string {
	if sets, ok := p.settled(); ok {
		return sets
	}
	proposal := p.proposal()
	sp := newSpread(len(p.eligible))
	sp.zones, sp.voters = p.zoning(p.eligible), p.wanted()
	for _, g := range p.shards {
		cost := make([]int64, len(p.eligible))
		repair := p.needsRepair(g)
		for v, id := range p.eligible {
			cost[v] = p.costOf(g, id, proposal)
			if repair && p.sound(g, id) {
				cost[v] += costSound
			}
		}
		sp.add(cost)
	}
	for gi := range p.shards {
		for range p.wanted() {
			if !sp.assign(gi) {
				break // no other node may hold this shard
			}
		}
	}
	out := make(map[uint32][]string, len(p.shards))
	for gi, g := range p.shards {
		ids := make([]string, 0, len(sp.sets[gi]))
		for _, n := range sp.sets[gi] {
			ids = append(ids, p.eligible[n])
		}
		slices.Sort(ids)
		out[g.ID] = ids
	}
	return out
}

// wanted returns how many nodes should hold each shard.
func (p *planner) wanted() int { return min(p.asked, len(p.eligible)) }

// settled returns the present holders, without a search, if every shard may stay where it is and
// the load is as even as the zones allow. This is nearly always so.
func (p *planner) settled() (map[uint32][]string, bool) {
	sets := make(map[uint32][]string, len(p.shards))
	indexes, load := make([][]int, len(p.shards)), make([]int, len(p.eligible))
	for gi, g := range p.shards {
		held := p.holders(g)
		for _, id := range held {
			v, eligible := slices.BinarySearch(p.eligible, id)
			if !eligible || p.giveUp(g, id) {
				return nil, false
			}
			indexes[gi] = append(indexes[gi], v)
			load[v]++
		}
		if len(held) != p.wanted() {
			return nil, false
		}
		sets[g.ID] = held
	}
	return sets, p.zoning(p.eligible).even(indexes, load)
}

// holders returns the nodes that hold a replica of a group or should open one,
// sorted.
func (p *planner) holders(g *Group) []string {
	ids := make([]string, 0, len(g.Replicas)+1)
	for _, r := range g.Replicas {
		ids = append(ids, r.Node)
	}
	for _, id := range g.Placed {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// proposal returns the placement that package ring would choose for a new cluster. targets follows
// it where nodes are otherwise equally good.
func (p *planner) proposal() ring.Placement {
	last := uint32(0)
	for _, g := range p.shards {
		last = max(last, g.ID)
	}
	// ring.Place fails if the numbers are beyond its limits. Then the planner works without a
	// proposal.
	placement, err := ring.Place(p.eligible, int(last), p.asked)
	if err != nil {
		return ring.Placement{}
	}
	return placement
}

// costOf returns the cost of a replica of group g on node id.
func (p *planner) costOf(g *Group, id string, proposal ring.Placement) int64 {
	if held := g.replica(id) != nil || slices.Contains(g.Placed, id); held && p.giveUp(g, id) {
		return costGiveUp
	}
	if r := g.replica(id); r != nil {
		cost := int64(costVoter)
		switch {
		case id == g.Leader:
			cost = 0
		case !r.Voter:
			cost = costLearn
		}
		if !r.Reachable && id != g.Leader {
			cost += costSilent
		}
		return cost
	}
	if slices.Contains(g.Placed, id) {
		cost := int64(costPlaced)
		if !p.nodes[id].Alive {
			cost += costSilent
		}
		return cost
	}
	if !p.acceptsNew(id) {
		return impossible
	}
	cost := costAdd
	if !slices.Contains(proposal.Replicas(g.ID), id) {
		cost++
	}
	return cost
}

// acceptsNew reports whether a node may get replicas that it does not hold.
func (p *planner) acceptsNew(id string) bool {
	n := p.nodes[id]
	return n != nil && n.State == Active && n.Alive && !n.Unheard && !n.Crowded
}
