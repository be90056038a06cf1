package plan

import "slices"

// beforeVote returns the step that must come before a node gets its vote, if there is one.
//
// One more vote in a group with an odd number of voters raises the majority. With a voter that cannot be reached, the group
// would then depend on the new node: two of three voters suffice, but two of four do not. So a voter that cannot be reached
// and is to go loses its vote first, which leaves the majority as it is.
func (p *planner) beforeVote(g *Group, id string, target []string, lead string) (step, bool) {
	voters, reachable := g.quorum()
	if voters%2 == 0 || reachable == voters {
		return step{}, false
	}
	waits := p.label(id) + " is caught up with " + groupName(g.ID) + " and gets no vote yet: "
	after := g.withVote(id)
	_, going := p.pending(after, target)
	lost := g.unreachable()
	drop := p.dropVoter(after, target, going, lead).change
	if drop != nil && slices.Contains(lost, drop.Node) {
		if !g.mayLose(drop.Node) {
			return p.wait(g, id, waits+p.label(drop.Node)+" must lose its vote first, and too few of the other voters keep up"), true
		}
		return p.change(g, rankGoOn, drop.Kind, drop.Node, drop.Why), true
	}
	// The silent voter stays. A shard gets here only if it grows, and then gains a copy of its data by the new vote. The
	// catalog gains nothing, since every node has a copy.
	if g.ID == 0 && tolerance(voters, reachable) == 0 {
		return p.wait(g, lost[0], waits+"while "+p.list(lost)+" cannot be reached, the catalog would depend on "+p.label(id)+
			": bring "+p.label(lost[0])+" back, or run "+p.removeCommand(lost[0])), true
	}
	return step{}, false
}

// voteBefore returns a step of cleanUp, or a vote that is more urgent. After beforeVote a shard lacks a voter, and the old
// node should delete its state only when the new node votes.
func (p *planner) voteBefore(cleaning step, target []string, lead string) step {
	g := cleaning.group
	voters, _ := g.quorum()
	coming, going := p.pending(g, target)
	if cleaning.change.Kind != Unplace || voters >= p.wanted() || len(coming) == 0 {
		return cleaning
	}
	st := p.advanceReplica(g, target, coming[0], going, lead)
	if st.change != nil && st.change.Kind == Promote {
		return st
	}
	return cleaning
}

// withVote returns a copy of the group in which a member has a vote.
func (g *Group) withVote(id string) *Group {
	after := *g
	after.Replicas = slices.Clone(g.Replicas)
	after.replica(id).Voter = true
	return &after
}
