package cluster

import (
	"fmt"
	"slices"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A server that has lost its data directory comes back as another node with the same name.

// withoutSharedNames returns a copy in which nodes that share a name have none, so that nodeLabel gives their ids.
func (s StatusJSON) withoutSharedNames() StatusJSON {
	nodes := map[string]int{}
	for _, n := range s.Nodes {
		nodes[n.Name]++
	}
	drop := func(name *string) {
		if nodes[*name] > 1 {
			*name = ""
		}
	}
	s.Nodes = slices.Clone(s.Nodes)
	for i := range s.Nodes {
		drop(&s.Nodes[i].Name)
	}
	groups := append([]shardJSON{s.Catalog}, s.Shards...)
	for i := range groups {
		g := &groups[i]
		drop(&g.LeaderName)
		g.Replicas = slices.Clone(g.Replicas)
		for k := range g.Replicas {
			drop(&g.Replicas[k].NodeName)
		}
	}
	s.Catalog, s.Shards = groups[0], groups[1:]
	return s
}

// silenceProblem says what to do about a node that does not respond. In the view of a minority, that node may be healthy.
func silenceProblem(n nodeJSON, all []nodeJSON, minority bool) string {
	if n.CallsOut {
		return fmt.Sprintf("node %s runs, but cannot be called: open its peer port %s to the other nodes in your firewalls, and check its --peer-advertise",
			nodeLabel(n.ID, n.Name), n.PeerAddress)
	}
	if minority {
		return fmt.Sprintf("node %s does not answer", nodeLabel(n.ID, n.Name))
	}
	if n.State == "removed" {
		return fmt.Sprintf("node %s does not answer, and is being removed: see 'spex cluster plan'. If all nodes of a shard are lost, see 'spex backup create --help'",
			nodeLabel(n.ID, n.Name))
	}
	for _, other := range all {
		if n.Name != "" && other.Name == n.Name && other.Reachable {
			return fmt.Sprintf("node %s does not answer, and %s has its name now: run 'spex cluster remove %[1]s'", n.ID, other.ID)
		}
	}
	if n.Gossip == "alive" {
		return fmt.Sprintf("node %s does not answer, but ran a moment ago: if that lasts, open its peer port %s to the other nodes in your firewalls",
			nodeLabel(n.ID, n.Name), n.PeerAddress)
	}
	return fmt.Sprintf("node %s does not answer: start it, or if it is lost for good, run 'spex cluster remove %s'", nodeLabel(n.ID, n.Name), n.ID)
}

// lostNamesake returns the id of the one node that does not respond among several with this name. In every
// other case it returns the name.
func lostNamesake(s *spexv1.GetStatusResponse, name string) string {
	lost := slices.DeleteFunc(slices.Clone(s.GetNodes()), func(n *spexv1.NodeStatus) bool { return n.GetName() != name || n.GetReachable() })
	if findNode(s, name) == nil && len(lost) == 1 {
		return lost[0].GetId()
	}
	return name
}
