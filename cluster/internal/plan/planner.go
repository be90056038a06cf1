package plan

import (
	"cmp"
	"slices"
)

// maxCatalogVoters bounds the voters of the catalog.
const maxCatalogVoters = 5

// planner has a State, and indexes for quick access to its nodes and groups.
type planner struct {
	s      State
	asked  int
	nodes  map[string]*Node
	shards []*Group // sorted by id
	// catalog is nil if the State has no catalog.
	catalog *Group
	// eligible are the nodes that may hold replicas, sorted by id.
	eligible   []string
	isEligible map[string]bool
	labels     map[string]string
	// running has the names of the nodes that are alive.
	running map[string]bool
}

func newPlanner(s State) *planner {
	p := &planner{
		s:          s,
		asked:      max(s.Settings.Replicas, 1),
		nodes:      make(map[string]*Node, len(s.Nodes)),
		isEligible: make(map[string]bool, len(s.Nodes)),
		running:    make(map[string]bool, len(s.Nodes)),
		labels:     make(map[string]string, len(s.Nodes)),
	}
	named := make(map[string]int, len(s.Nodes))
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Short && n.State == Active {
			drained := *n
			drained.State = Draining
			n = &drained
		}
		p.nodes[n.ID] = n
		named[n.Name]++
		if n.Alive && n.Name != "" {
			p.running[n.Name] = true
		}
	}
	for id, n := range p.nodes {
		p.labels[id] = id
		if n.Name != "" && named[n.Name] == 1 {
			p.labels[id] = n.Name
		}
		if p.mayHold(n) {
			p.eligible = append(p.eligible, id)
			p.isEligible[id] = true
		}
	}
	slices.Sort(p.eligible)
	for i := range s.Groups {
		if g := &s.Groups[i]; g.ID == 0 {
			p.catalog = g
		} else {
			p.shards = append(p.shards, g)
		}
	}
	slices.SortFunc(p.shards, func(a, b *Group) int { return cmp.Compare(a.ID, b.ID) })
	return p
}

// mayHold reports whether a node may keep the replicas that it has.
func (p *planner) mayHold(n *Node) bool {
	return (n.State == Active || n.State == Draining) && !p.dead(n)
}

// dead reports whether a node has been silent or full for so long that it is replaced, or is superseded.
func (p *planner) dead(n *Node) bool {
	return n.Full || p.superseded(n) || !n.Alive && p.s.Settings.DeadAfter > 0 && n.SilentFor >= p.s.Settings.DeadAfter
}

// superseded reports whether another node runs under the name of a silent one. Its server has come back
// without its data, so there is nothing to wait for.
func (p *planner) superseded(n *Node) bool { return !n.Alive && p.running[n.Name] }

// leaves reports whether a node leaves the cluster for good, or has left it.
func (p *planner) leaves(id string) bool {
	n := p.nodes[id]
	return n != nil && (n.State == Decommissioning || n.State == Removed)
}

// alive reports whether a node has answered recently.
func (p *planner) alive(id string) bool {
	n := p.nodes[id]
	return n != nil && n.Alive
}

// label returns the name of a node for people.
func (p *planner) label(id string) string {
	if l, ok := p.labels[id]; ok {
		return l
	}
	return id
}

// replica returns the group's replica on a node, or nil if there is none.
func (g *Group) replica(id string) *Replica {
	for i := range g.Replicas {
		if g.Replicas[i].Node == id {
			return &g.Replicas[i]
		}
	}
	return nil
}

// quorum counts the voters of a group, and those that can be reached. The leader counts as reached.
func (g *Group) quorum() (voters, reachable int) {
	for _, r := range g.Replicas {
		if !r.Voter {
			continue
		}
		voters++
		if r.Reachable || r.Node == g.Leader {
			reachable++
		}
	}
	return voters, reachable
}

// unreachable returns the voters that cannot be reached, sorted.
func (g *Group) unreachable() (ids []string) {
	for _, r := range g.Replicas {
		if r.Voter && !r.Reachable && r.Node != g.Leader {
			ids = append(ids, r.Node)
		}
	}
	slices.Sort(ids)
	return ids
}

// FailureTolerance returns how many more voters a group may lose and still have a majority. It is
// negative when the group has no majority now.
func (g *Group) FailureTolerance() int {
	voters, reachable := g.quorum()
	return tolerance(voters, reachable)
}

func tolerance(voters, reachable int) int { return reachable - (voters/2 + 1) }

// inStep counts the voters of a group, and those that could commit the next write: the leader and
// the voters that keep up with it. A voter that answers but is behind does not count as in step.
func (g *Group) inStep() (voters, inStep int) {
	for _, r := range g.Replicas {
		if r.Voter {
			voters++
		}
		if r.Voter && g.keepsUp(r) {
			inStep++
		}
	}
	return voters, inStep
}

func (g *Group) keepsUp(r Replica) bool {
	return r.Node == g.Leader || r.Reachable && r.CaughtUpFor > 0
}

// mayLose reports whether a voter can lose its vote. A majority of the remaining voters must keep
// up with the leader. If this voter keeps up and another one does not, the group must also survive
// at least as many failures as before.
func (g *Group) mayLose(id string) bool {
	voters, before := g.inStep()
	after := before
	if g.keepsUp(*g.replica(id)) {
		after--
	}
	left := tolerance(voters-1, after)
	if left < 0 {
		return false
	}
	return after == before || before == voters || left >= tolerance(voters, before)
}

// blocked returns why a group cannot be changed at all now, and "" when it can.
func (p *planner) blocked(g *Group) string {
	if len(g.Replicas) == 0 {
		return "is of unknown configuration and is not changed until it is known"
	}
	leader := g.replica(g.Leader)
	if g.Leader == "" || leader == nil || !leader.Voter {
		return "has no leader and is not changed until it has one"
	}
	for _, r := range g.Replicas {
		if p.nodes[r.Node] == nil {
			return "has the member " + r.Node + ", which the catalog does not know, and is not changed"
		}
	}
	if voters, reachable := g.quorum(); tolerance(voters, reachable) < 0 {
		return "reaches " + count(reachable, "") + " of " + count(voters, "voter") + " and is not changed without a majority"
	}
	return ""
}
