package plan

import (
	"slices"
	"strings"
)

// step is the next step of one group: at most one change or, if it cannot be made now, the reason
// to wait.
type step struct {
	group  *Group
	change *Change
	wait   *Waiting
	// alike is the reason to wait, without the name of the group. Groups that wait for the same
	// reason share one message.
	alike string
	rank  rank
	// starts reports that the change begins the move of a replica. flows reports that such a move
	// is under way, so that data is being copied.
	starts, flows bool
}

// rank orders the changes when not all can be made at once.
type rank int

const (
	rankLeave   rank = iota // move a leadership away from a node that leaves or drains
	rankGoOn                // continue a move that has begun
	rankStart               // begin a new move
	rankBalance             // spread the leaderships evenly
)

func (p *planner) change(g *Group, rank rank, kind Kind, node, why string) step {
	return step{group: g, rank: rank, change: &Change{Kind: kind, Group: g.ID, Node: node, Why: why}}
}

func (p *planner) transfer(g *Group, rank rank, to, why string) step {
	st := p.change(g, rank, Transfer, to, why)
	st.change.From = g.Leader
	return st
}

func (p *planner) wait(g *Group, node, why string) step {
	return step{group: g, wait: &Waiting{Group: g.ID, Node: node, Why: why}}
}

// waitAlike returns a step that waits for a reason that other groups may share. alike is that
// reason, in words that follow the name of the group.
func (p *planner) waitAlike(g *Group, node, alike string) step {
	st := p.wait(g, node, groupName(g.ID)+" "+alike)
	st.alike = alike
	return st
}

// shardStep decides the next step that brings a shard to its target, the nodes that should hold it.
// lead is the node that should lead the shard, "" if no node can.
func (p *planner) shardStep(g *Group, target []string, lead string) step {
	if why := p.blocked(g); why != "" {
		return p.waitAlike(g, g.Leader, why)
	}
	if st, ok := p.leaveLeader(g, lead); ok {
		return st
	}
	if st, ok := p.cleanUp(g, target); ok {
		return p.voteBefore(st, target, lead)
	}
	coming, going := p.pending(g, target)
	voters, _ := g.quorum()
	if len(going) > 0 && voters > p.wanted() {
		if st := p.dropVoter(g, target, going, lead); st.change != nil || len(coming) == 0 {
			return st
		}
	}
	if len(coming) > 0 {
		return p.advanceReplica(g, target, coming[0], going, lead)
	}
	if len(going) > 0 && len(target) < p.wanted() && g.replica(going[0]).Reachable {
		return p.waitAlike(g, going[0], "keeps a replica on "+p.label(going[0])+" ("+p.reason(going[0])+") until another node can take it: "+p.whyNoneOpen(target))
	}
	if len(going) > 0 {
		return p.dropVoter(g, target, going, lead)
	}
	if lead == "" && p.nodes[g.Leader].State != Active {
		return p.noLeader(g)
	}
	if lead != "" && lead != g.Leader {
		return p.transfer(g, rankBalance, lead, "the leaders are spread evenly over the nodes that hold the shards")
	}
	if len(target) < p.wanted() {
		return p.waitAlike(g, "", "should have "+count(p.asked, "replica")+", and no node can take another: "+p.whyNoneOpen(target))
	}
	if len(target) < p.asked && len(g.Replicas) < p.asked {
		return p.waitAlike(g, "", "should have "+count(p.asked, "replica")+", and there are only "+count(len(p.eligible), "node")+" to hold one: add a node")
	}
	return step{group: g}
}

// whyNoneOpen returns why no other node can get a replica of a shard: the problem of each node that
// could hold one but accepts no new replicas. Without such nodes, it returns the advice to add a
// node.
func (p *planner) whyNoneOpen(target []string) string {
	var why []string
	for _, id := range p.eligible {
		if !p.acceptsNew(id) && !slices.Contains(target, id) {
			why = append(why, p.label(id)+" "+p.condition(id))
		}
	}
	if len(why) == 0 {
		return "add a node"
	}
	return strings.Join(why, ", ") + ", and gets nothing new"
}

// leaveLeader transfers the leadership away from a node that leaves or drains.
func (p *planner) leaveLeader(g *Group, lead string) (step, bool) {
	n := p.nodes[g.Leader]
	if n.State == Active || lead == g.Leader {
		return step{}, false
	}
	if lead != "" {
		return p.transfer(g, rankLeave, lead, p.label(g.Leader)+" "+p.condition(g.Leader)), true
	}
	return step{}, false
}

// noLeader returns a step that waits until another node can lead the group in place of the present
// leader.
func (p *planner) noLeader(g *Group) step {
	return p.waitAlike(g, g.Leader, "is led by "+p.label(g.Leader)+", which "+p.condition(g.Leader)+
		", and no other voter that is up to date and stays can lead it now")
}

// cleanUp returns the next change that endangers no data, if there is one. It removes a member
// without a vote that is not in the target. It drops a node from the placement table that is
// neither a member nor in the target, and adds a member of the target that the table lacks.
func (p *planner) cleanUp(g *Group, target []string) (step, bool) {
	for _, r := range g.Replicas {
		if !r.Voter && !slices.Contains(target, r.Node) {
			return p.change(g, rankGoOn, Remove, r.Node, p.label(r.Node)+" has no vote in "+groupName(g.ID)+" and should not hold it: "+p.reason(r.Node)), true
		}
	}
	placed := slices.Sorted(slices.Values(g.Placed))
	for _, id := range placed {
		if g.replica(id) == nil && !slices.Contains(target, id) {
			return p.change(g, rankGoOn, Unplace, id, p.label(id)+" is no longer a member of "+groupName(g.ID)+" and may delete its state"), true
		}
	}
	for _, id := range target {
		if g.replica(id) != nil && !slices.Contains(placed, id) {
			return p.change(g, rankGoOn, Place, id, p.label(id)+" is a member of "+groupName(g.ID)+", but is missing in the placement table"), true
		}
	}
	return step{}, false
}

// pending compares a group with its target. coming has the nodes of the target without a vote, the
// most advanced first. going has the voters outside the target. The voters that cannot be reached
// come first, then those with the most other voters in their zone. Among equals, the leader comes last.
func (p *planner) pending(g *Group, target []string) (coming, going []string) {
	for _, id := range target {
		if r := g.replica(id); r == nil || !r.Voter {
			coming = append(coming, id)
		}
	}
	progress := func(id string) int {
		switch {
		case !p.alive(id):
			return 3
		case g.replica(id) != nil:
			return 0
		case slices.Contains(g.Placed, id):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(coming, func(a, b string) int { return progress(a) - progress(b) })
	for _, r := range g.Replicas {
		if r.Voter && !slices.Contains(target, r.Node) {
			going = append(going, r.Node)
		}
	}
	slices.Sort(going)
	worth := func(id string) int {
		room := 2 * (len(g.Replicas) - p.zoneMates(g, id))
		switch {
		case id == g.Leader:
			return room + 1
		case g.replica(id).Reachable:
			return room
		}
		return 0
	}
	slices.SortStableFunc(going, func(a, b string) int { return worth(a) - worth(b) })
	return coming, going
}

// advanceReplica returns the next step that brings a node closer to its vote in the group.
func (p *planner) advanceReplica(g *Group, target []string, id string, going []string, lead string) step {
	name, label := groupName(g.ID), p.label(id)
	r := g.replica(id)
	placed := slices.Contains(g.Placed, id)
	if !p.alive(id) {
		return p.wait(g, id, label+" should hold "+name+", but "+p.condition(id))
	}
	if n := p.nodes[id]; r == nil && n.Away {
		return p.waitAlike(g, id, "should have a replica on "+label+", which "+p.condition(id))
	}
	if r == nil && !placed {
		why := name + " has " + count(len(g.Replicas), "replica") + " of " + count(len(target), "")
		if len(going) > 0 {
			why = "takes the place of " + p.label(going[0]) + ": " + p.reason(going[0])
		}
		st := p.change(g, rankStart, Place, id, why)
		st.starts = true
		return st
	}
	if r == nil {
		st := p.change(g, rankGoOn, AddNonvoter, id, label+" opens its replica of "+name+" and receives the log, at first without a vote")
		st.flows = true
		return st
	}
	var st step
	switch {
	case !r.Reachable:
		st = p.wait(g, id, label+" does not answer for "+name+" yet")
	case r.CaughtUpFor <= 0:
		st = p.wait(g, id, label+" is catching up with "+name+": "+behind(r.Applied, g.Commit))
	case r.CaughtUpFor < p.s.Settings.Stabilise:
		st = p.wait(g, id, label+" has been caught up with "+name+" for "+length(r.CaughtUpFor)+" of "+length(p.s.Settings.Stabilise))
	default:
		if why := p.cannotFollow(g, id, target, going, lead); why != "" {
			// The copy is complete, and this wait may be long: it must not hold up the repair of other shards.
			return p.wait(g, id, label+" is caught up with "+name+" and gets no vote yet: "+why)
		}
		if first, ok := p.beforeVote(g, id, target, lead); ok {
			return first
		}
		st = p.change(g, rankGoOn, Promote, id, label+" has been caught up for "+length(r.CaughtUpFor))
	}
	st.flows = true
	return st
}

// cannotFollow returns why the node with this id must wait for its vote: the group could not remove
// the voter that this node replaces, and would keep one voter too many. cannotFollow returns "" if
// the removal can follow, or if the group has room for another voter.
func (p *planner) cannotFollow(g *Group, id string, target, going []string, lead string) string {
	voters, _ := g.quorum()
	if voters > p.wants(g) {
		return "there is a voter too many already"
	}
	if voters < p.wants(g) || len(going) == 0 {
		return ""
	}
	after := g.withVote(id)
	if lead == "" {
		lead = id
	}
	_, going = p.pending(after, target)
	st := p.dropVoter(after, target, going, lead)
	if st.wait != nil {
		return st.wait.Why
	}
	return ""
}

// dropVoter returns the step that removes one of the voters in going from the configuration. If
// that voter leads the group, the step transfers the leadership first.
func (p *planner) dropVoter(g *Group, target, going []string, lead string) step {
	name := groupName(g.ID)
	for _, id := range going {
		if p.mayReturn(g, id, target, going) {
			continue
		}
		if !g.mayLose(id) {
			return p.wait(g, id, name+" keeps "+p.label(id)+" for now ("+p.reason(id)+"): "+p.without(g, id))
		}
		if lost := g.unreachable(); g.ID != 0 && len(lost) > 0 && !slices.Contains(lost, id) {
			return p.wait(g, id, name+" keeps "+p.label(id)+" for now ("+p.reason(id)+"): no healthy replica is deleted while "+p.list(lost)+" cannot be reached")
		}
		if id != g.Leader {
			kind := Remove
			if g.ID == 0 {
				kind = Demote // every node needs the catalog
			}
			return p.change(g, rankGoOn, kind, id, p.reason(id))
		}
		if lead == "" || lead == id {
			return p.wait(g, id, p.label(id)+" leads "+name+" ("+p.reason(id)+"), and no other voter can lead it now")
		}
		return p.transfer(g, rankGoOn, lead, p.label(id)+" leads "+name+" and must leave it: "+p.reason(id))
	}
	if len(going) == 0 {
		return step{group: g}
	}
	return p.waitAlike(g, going[0], "keeps a replica on "+p.label(going[0])+", which "+p.condition(going[0])+
		", because no other node can take it and it may return: add a node, or run "+p.removeCommand(going[0]))
}

// without explains why a group cannot do without a voter now: other voters do not keep up.
func (p *planner) without(g *Group, id string) string {
	var away, behind []string
	for _, r := range g.Replicas {
		switch {
		case !r.Voter || r.Node == id || g.keepsUp(r):
		case r.Reachable:
			behind = append(behind, r.Node)
		default:
			away = append(away, r.Node)
		}
	}
	var why []string
	if len(away) > 0 {
		why = append(why, p.list(away)+" cannot be reached")
	}
	if len(behind) > 0 {
		why = append(why, p.list(behind)+" did not catch up")
	}
	return "without it the shard would survive fewer failures while " + strings.Join(why, " and ")
}

// mayReturn reports whether a dead voter stays because it may return with its data: no node can
// take its place, and its removal would not let the group survive more failures.
func (p *planner) mayReturn(g *Group, id string, target, going []string) bool {
	n := p.nodes[id]
	if p.leaves(id) || !p.dead(n) || g.replica(id).Reachable || id == g.Leader {
		return false
	}
	voters, reachable := g.quorum()
	if len(target) >= p.wants(g) || voters > p.wants(g) {
		return false
	}
	gone := 0
	for _, other := range going {
		if other != g.Leader && !g.replica(other).Reachable {
			gone++
		}
	}
	return tolerance(voters-gone, reachable) <= tolerance(voters, reachable)
}

// wants returns how many voters a group should have.
func (p *planner) wants(g *Group) int {
	if g.ID == 0 {
		return p.catalogVoters()
	}
	return p.asked
}

// behind says how much of the log a replica has applied.
func behind(applied, commit uint64) string {
	if commit <= applied {
		return "nearly there"
	}
	return "it has applied " + count(int(applied), "") + " of " + count(int(commit), "") + " entries"
}
