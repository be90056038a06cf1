package plan

import (
	"slices"
	"time"

	"github.com/spexio/spex/ring"
)

// FirstShards returns the nodes of each shard of a new cluster, in the order of the shards, and with the node that should
// lead first. It is the placement of the ring, with the changes that the zones of the nodes ask for. Only the ID and the
// Zone of a node count. The errors are those of ring.Place.
func FirstShards(nodes []Node, shards, replicas int) ([][]string, error) {
	s := State{Nodes: founders(nodes), Settings: Settings{Replicas: replicas}}
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = n.ID
	}
	placement, err := ring.Place(ids, shards, replicas)
	if err != nil {
		return nil, err
	}
	for id := range uint32(shards) {
		s.Groups = append(s.Groups, firstGroup(id+1, placement.Owner(id+1), placement.Replicas(id+1)))
	}
	targets := newPlanner(s).targets()
	sets := make([][]string, shards)
	for i, g := range s.Groups {
		set := targets[g.ID]
		if !slices.Contains(set, g.Leader) {
			g.Leader = set[0]
		}
		s.Groups[i] = firstGroup(g.ID, g.Leader, set)
	}
	for id, lead := range newPlanner(s).leads(targets) {
		// The nodes that the ring chose keep its order.
		for _, node := range slices.Concat([]string{lead}, placement.Replicas(id), targets[id]) {
			if slices.Contains(targets[id], node) && !slices.Contains(sets[id-1], node) {
				sets[id-1] = append(sets[id-1], node)
			}
		}
	}
	return sets, nil
}

// FirstVoters returns the nodes that have a vote in the catalog of a new cluster, sorted. The first of the given nodes is
// among them. Only the ID and the Zone of a node count.
func FirstVoters(nodes []Node) []string {
	if len(nodes) == 0 {
		return nil
	}
	return newPlanner(State{Nodes: founders(nodes), Groups: []Group{firstGroup(0, nodes[0].ID, []string{nodes[0].ID})}}).catalogTarget()
}

func founders(nodes []Node) []Node {
	out := make([]Node, len(nodes))
	for i, n := range nodes {
		out[i] = Node{ID: n.ID, Zone: n.Zone, Alive: true}
	}
	return out
}

// firstGroup returns a group whose voters all work.
func firstGroup(id uint32, leader string, voters []string) Group {
	g := Group{ID: id, Leader: leader}
	for _, node := range voters {
		g.Replicas = append(g.Replicas, Replica{Node: node, Voter: true, Reachable: true, CaughtUpFor: time.Second})
	}
	return g
}
