package placer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/sys/filesys"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// aliveFor is how long a node that does not answer still counts as alive: one lost
// request must not change where replicas should be.
const aliveFor = 5 * time.Second

// memory is what the placer keeps from one round to the next. A new leader of the catalog
// begins with an empty memory: that may delay its changes, but never makes them too early.
type memory struct {
	// heard is when each node last answered. For a node that has not answered yet, it is
	// the first time that the placer asked the node.
	heard map[string]time.Time
	// caught has the replicas that keep up with their leader, each with the time since when
	// it has done so.
	caught map[route.ReplicaKey]time.Time
	// marks has, by group, how far the leader had applied its log in earlier rounds.
	marks map[uint32]groupMarks
	// short states whether a node was short of disk space when it last answered. It has
	// no entry for a node that has not answered yet.
	short map[string]bool
	// full has the nodes that have stopped their shards for lack of disk space, each with the time
	// since when the placer knows that.
	full map[string]time.Time
	// calm is for automatic splits.
	calm calm
	// splitWait is what the next split waits for, if anything.
	splitWait plan.Waiting
	// facts is what the replicas have said, and room how many bytes each node that watches its disk may still use.
	facts route.Replicas
	room  map[string]uint64
	// files has the limits of open files, as far as nodes have told them.
	files map[string]filesys.Limit
}

func newMemory() memory {
	return memory{
		heard: map[string]time.Time{}, caught: map[route.ReplicaKey]time.Time{}, marks: map[uint32]groupMarks{}, short: map[string]bool{},
		full: map[string]time.Time{}, room: map[string]uint64{}, files: map[string]filesys.Limit{},
	}
}

// groupMarks has two marks from one term of a leader. Each mark is how far the leader had
// applied its log at some moment: settled is the older mark, next the newer one. A replica
// keeps up if it has applied the log at least up to settled. Once next is settleTime old, it
// becomes settled, and the leader's present position becomes next. So it does not matter how
// often the placer looks.
type groupMarks struct {
	leader        string
	term          uint64
	settled, next leaderMark
}

type leaderMark struct {
	applied uint64
	at      time.Time
}

// remember stores the memory for the next round. An empty memory drops what this node saw
// in an earlier term as leader.
func (p *Placer) remember(m memory) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.memory = m
}

// lastRound returns the memory of the last round.
func (p *Placer) lastRound() memory {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.memory
}

// gatherState asks all nodes about their groups and combines the answers for the planner.
// It also returns the changes under way, and the memory for the next round. Only the loop
// may store that memory: another caller would disturb what the loop measures.
func (p *Placer) gatherState(ctx context.Context) (plan.State, []plan.Change, memory) {
	nodes := p.node.Catalog.Nodes()
	p.mu.Lock()
	begun := maps.Clone(p.running) // cloned before the nodes are asked: a group whose change ends meanwhile still counts as busy
	v := &clusterView{asked: time.Now(), settleTime: 2 * p.node.Commit, before: p.memory, after: newMemory()}
	p.mu.Unlock()
	answers := p.node.Asker.All(ctx, nodes, false)
	placements := p.node.Catalog.Placements()
	p.mu.Lock()
	maps.Copy(begun, p.running)
	p.mu.Unlock()

	v.now, v.facts = time.Now(), route.ByReplica(nodes, answers)
	v.after.facts = v.facts
	catalog := p.node.Catalog
	placing := catalog.Placing()
	state := plan.State{Settings: plan.Settings{
		Replicas: placing.Replicas, DeadAfter: placing.DeadAfter, Stabilise: p.node.Stabilise, MaxConcurrent: p.node.Concurrent, Paused: placing.Paused,
	}}
	for i, node := range nodes {
		v.ids = append(v.ids, node.GetId())
		state.Nodes = append(state.Nodes, v.node(node, NodeState(catalog.NodeState(node.GetId())), answers[i]))
	}
	splitting := catalog.Splitting()
	add := func(id uint32, placed []string) {
		_, busy := begun[id]
		busy = busy || splitting != nil && splitting.GetParent() == id
		state.Groups = append(state.Groups, v.group(plan.Group{ID: id, Placed: placed, Busy: busy}))
	}
	add(store.CatalogGroup, nil)
	for _, pl := range placements {
		add(pl.GetShard(), slices.Clone(pl.GetReplicas()))
	}
	v.measureRoom(state.Nodes, state.Groups, answers)
	state.Nodes = append(state.Nodes, forgotten(state.Groups, catalog.NodeState)...)
	running := make([]plan.Change, 0, len(begun))
	for _, id := range slices.Sorted(maps.Keys(begun)) {
		running = append(running, begun[id])
	}
	return state, running, v.after
}

// forgotten lists the nodes that the catalog has removed for good and that are still members
// of a group. Such a node stays a member of the catalog's group at first, so that it learns
// of its removal. It may also be a member of a shard, if a leader of the catalog that did
// not know of the removal added it.
func forgotten(groups []plan.Group, state func(id string) statev1.NodeState) (nodes []plan.Node) {
	seen := map[string]bool{}
	for _, g := range groups {
		for _, r := range g.Replicas {
			if !seen[r.Node] && state(r.Node) == statev1.NodeState_NODE_STATE_GONE {
				seen[r.Node] = true
				nodes = append(nodes, plan.Node{ID: r.Node, State: plan.Removed})
			}
		}
	}
	return nodes
}

// clusterView is the cluster as its nodes described it in one round.
type clusterView struct {
	// asked is the time before the nodes were asked, and now the time after their answers.
	asked, now time.Time
	// settleTime is the time within which every replica that keeps up learns of a commit: an
	// idle leader sends its commit index after one to two intervals of Timing.Commit.
	settleTime    time.Duration
	before, after memory
	ids           []string
	facts         route.Replicas
}

// node describes a node to the planner. Only the node's own answers count: gossip that
// reports it dead moves no replica.
func (v *clusterView) node(node *statev1.Node, state plan.NodeState, answer *peerv1.StatusResponse) plan.Node {
	id, answered := node.GetId(), answer != nil
	heard, asked := v.before.heard[id]
	if !asked || answered {
		heard = v.now
	}
	v.after.heard[id] = heard
	silent := v.now.Sub(heard)
	short, known := v.before.short[id]
	full, wasFull := v.before.full[id]
	if answered && answer.GetSpace().GetLevel() == typesv1.SpaceLevel_SPACE_LEVEL_STOP {
		if !wasFull {
			full = v.now
		}
		wasFull = true
	} else if answered {
		wasFull = false
	}
	if wasFull {
		v.after.full[id] = full
	}
	if answered {
		short, known = ShortOfSpace(answer.GetSpace()), true
	}
	if known {
		v.after.short[id] = short
	}
	out := plan.Node{ID: id, Name: node.GetName(), Zone: node.GetZone(), State: state, Alive: answered || silent < aliveFor,
		// A node short of space transfers its leaderships. They must not return to the node, even while it does
		// not answer.
		Short: short, Unheard: !known,
		Full: wasFull && v.now.Sub(full) >= fullPatience, Disk: answer.GetDisk(),
		Away: !answered || answer.GetStopping(), NotReady: answer.GetNotReady()}
	if !out.Alive {
		out.SilentFor = silent
	}
	return out
}

// ShortOfSpace reports whether a node with this disk space gets nothing new.
func ShortOfSpace(s *typesv1.Space) bool { return s.GetLevel() > typesv1.SpaceLevel_SPACE_LEVEL_OK }

// group describes a group to the planner, based on the answer of the group's leader.
func (v *clusterView) group(g plan.Group) plan.Group {
	leader, lead := route.NewestLeader(g.ID, v.ids, v.facts)
	if lead == nil {
		return g
	}
	g.Leader, g.Commit = leader, lead.GetCommitIndex()
	// The planner must not act on a configuration that may never be committed: it would
	// delete a replica that the configuration lacks, and that could still be a voter.
	g.Busy = g.Busy || !lead.GetSettled()
	ripe := v.markLeader(g.ID, leader, lead)
	add := func(id string, voter bool) {
		key := route.ReplicaKey{Node: id, Group: g.ID}
		s := v.facts[key]
		r := plan.Replica{Node: id, Voter: voter, Reachable: route.TakesPart(s), Applied: s.GetAppliedIndex()}
		if r.Reachable && (id == leader || route.Follows(s, leader, lead)) && r.Applied >= ripe {
			since, ok := v.before.caught[key]
			if !ok {
				since = v.now
			}
			v.after.caught[key] = since
			r.CaughtUpFor = max(v.now.Sub(since), 1)
		}
		g.Replicas = append(g.Replicas, r)
	}
	for _, id := range slices.Sorted(slices.Values(lead.GetVoters())) {
		add(id, true)
	}
	for _, id := range slices.Sorted(slices.Values(lead.GetNonvoters())) {
		add(id, false)
	}
	return g
}

// markLeader records how far a leader has applied its log. It returns the index up to which a
// replica must have applied the log to count as keeping up. In the first round of a term, a
// replica must have applied as much as the leader.
func (v *clusterView) markLeader(id uint32, leader string, lead *peerv1.GroupStatus) (ripe uint64) {
	now := leaderMark{lead.GetAppliedIndex(), v.now}
	m := v.before.marks[id]
	switch {
	case m.leader != leader || m.term != lead.GetTerm():
		m = groupMarks{leader: leader, term: lead.GetTerm(), settled: now, next: now}
	case v.asked.Sub(m.next.at) >= v.settleTime:
		m.settled, m.next = m.next, now
	}
	v.after.marks[id] = m
	return m.settled.applied
}

// stuckReplicas lists the replicas that run, and cannot catch up.
func (m memory) stuckReplicas(state plan.State) (list []plan.Waiting) {
	for _, g := range state.Groups {
		lead := m.facts.Of(g.Leader, g.ID)
		for _, r := range g.Replicas {
			node, own := r.Node, m.facts.Of(r.Node, g.ID)
			if l := route.Laggard(lead, own, node); l.GetStuck() && route.TakesPart(own) {
				why := fmt.Sprintf("%s on %s cannot catch up: %s", route.ListGroups([]uint32{g.ID}), labelIn(state, node), l.GetWhy())
				list = append(list, plan.Waiting{Group: g.ID, Node: node, Why: why})
			}
		}
	}
	return list
}

// labelIn returns the name of a node, or its id if it has no name of its own.
func labelIn(state plan.State, id string) string {
	names := map[string]string{}
	for _, n := range state.Nodes {
		names[n.ID] = n.Name
	}
	return route.Label(names, id)
}

// NodeState translates a node's state in the catalog for the planner. A node that an
// operator declared lost leaves for good, like a node that is being decommissioned.
func NodeState(s statev1.NodeState) plan.NodeState {
	switch s {
	case statev1.NodeState_NODE_STATE_DRAINING:
		return plan.Draining
	case statev1.NodeState_NODE_STATE_DECOMMISSIONING, statev1.NodeState_NODE_STATE_REMOVED:
		return plan.Decommissioning
	case statev1.NodeState_NODE_STATE_GONE:
		return plan.Removed
	}
	return plan.Active
}
