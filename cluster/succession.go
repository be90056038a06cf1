package cluster

import (
	"slices"

	"github.com/spexio/spex/cluster/internal/route"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard/store"
)

// safeVoters is the smallest number of voters of which one may stop.
const safeVoters = 3

// succession says whether a server that has lost its disk makes up for the node that it was. Until then the server must not be ready:
// whoever restarts the cluster would stop the next node, and the groups would lack two voters.
type succession struct {
	self string
	// lost has the silent nodes with the name of this one.
	lost []string
	// enough is the number of other voters with which a group does not wait for this node. It matters once the lost node is out of a group.
	enough int
	groups []seats
}

// seats has the nodes that hold a group, and its voters. voters is empty unless the replica on this node knows them.
type seats struct {
	group           uint32
	holders, voters []string
}

func successionOf(n *Node) succession {
	catalog := n.catalog.machine
	s := succession{self: n.cfg.Self.GetId()}
	if catalog.NodeState(s.self) == statev1.NodeState_NODE_STATE_ACTIVE { // no other node gets new votes
		s.enough = min(catalog.Placing().Replicas, safeVoters)
	}
	for _, node := range catalog.Nodes() {
		id := node.GetId()
		if id != s.self && node.GetName() == n.cfg.Self.GetName() && !n.links.Responds(id) {
			s.lost = append(s.lost, id)
		}
	}
	voters, _ := n.catalog.group.Members()
	s.groups = []seats{{group: store.CatalogGroup, holders: voters, voters: voters}}
	for _, p := range catalog.Placements() {
		shard := seats{group: p.GetShard(), holders: p.GetReplicas()}
		if g, open := n.host.Get(shard.group); open {
			shard.voters, _ = g.Members()
		}
		if _, refused := n.replicas.get(shard.group); refused != nil { // Node.Unopened tells of it
			continue
		}
		s.groups = append(s.groups, shard)
	}
	return s
}

// pending returns what the node waits for, or "".
func (s succession) pending() string {
	var ids []uint32
	for _, g := range s.groups {
		if s.waitsFor(g) {
			ids = append(ids, g.group)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return "a voter is still missing in " + route.ListGroups(ids) + ", so no other node may stop: see `spex cluster plan`"
}

func (s succession) waitsFor(g seats) bool {
	lost, others := 0, 0
	for _, id := range g.holders {
		if slices.Contains(s.lost, id) {
			lost++
		} else if id != s.self {
			others++
		}
	}
	if others == 0 { // there is nobody to copy from, and nobody whose stop would matter
		return false
	}
	return lost > 0 || others < s.enough && !slices.Contains(g.voters, s.self)
}
