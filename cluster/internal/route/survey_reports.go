package route

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/fsm/catalog"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard/store"
)

// stateElected is the state of a replica that Raft has elected. It leads only once it has committed an entry.
const stateElected = "leader"

// Reports is what the nodes have said about their groups.
type Reports struct {
	// Said is the result of ByReplica.
	Said Replicas
	// ids has all nodes, in the order of the catalog.
	ids   []string
	Names map[string]string
}

// ReportsOf sorts the answers of Surveyor.All.
func ReportsOf(nodes []*statev1.Node, answers []*peerv1.StatusResponse) Reports {
	r := Reports{Said: ByReplica(nodes, answers), Names: map[string]string{}}
	for _, node := range nodes {
		r.ids, r.Names[node.GetId()] = append(r.ids, node.GetId()), node.GetName()
	}
	return r
}

// GroupReports is the part of Reports about one group.
type GroupReports struct {
	Reports
	ID uint32
	// Placed has the nodes that should have a replica.
	Placed []string
}

// About returns the reports about the catalog, a shard, or the child of the split that is under way.
func (r Reports) About(id uint32, catalog *catalog.Catalog) GroupReports {
	if id == store.CatalogGroup {
		return GroupReports{r, id, r.ids}
	}
	placement := catalog.Placement(id)
	if s := catalog.Splitting(); placement == nil && s.GetChild() == id {
		placement = catalog.Placement(s.GetParent())
	}
	return GroupReports{r, id, placement.GetReplicas()}
}

// Of returns what a node has said about the group, or nil.
func (g GroupReports) Of(node string) *peerv1.GroupStatus { return g.Said[ReplicaKey{node, g.ID}] }

// Responded reports whether a node has responded, with or without a replica.
func (g GroupReports) Responded(node string) bool {
	_, ok := g.Said[ReplicaKey{node, anyGroup}]
	return ok
}

// Label returns the name of a node, or its id if it has no name of its own.
func Label(names map[string]string, node string) string {
	for other, name := range names {
		if name == names[node] && other != node {
			return node
		}
	}
	return cmp.Or(names[node], node)
}

// furthest returns the node that knows the group best: the one that was elected last, or else the one with the longest log.
func (g GroupReports) furthest() (node string) {
	for _, id := range g.Placed {
		s, best := g.Of(id), g.Of(node)
		switch elected := s.GetState() == stateElected; {
		case len(s.GetVoters()) == 0:
		case elected && (best.GetState() != stateElected || s.GetTerm() > best.GetTerm()),
			best.GetState() != stateElected && s.GetLastIndex() >= best.GetLastIndex():
			node = id
		}
	}
	return node
}

// WhyNoLeader explains to an operator why no replica leads the group. It returns "" if one does.
func (g GroupReports) WhyNoLeader() string {
	if leader, _ := NewestLeader(g.ID, g.Placed, g.Said); leader != "" {
		return ""
	}
	best := g.furthest()
	lead, voters := g.Of(best), g.Placed
	if best != "" {
		voters = lead.GetVoters()
	}
	var unable []string
	for _, node := range voters {
		if why := g.whyUnable(node, lead); why != "" {
			unable = append(unable, why)
		}
	}
	slices.Sort(unable)
	because := strings.Join(unable, ", and ")
	switch able := len(voters) - len(unable); {
	case lead.GetState() == stateElected && able > len(voters)/2:
		return Label(g.Names, best) + " was elected, and has not applied its log yet"
	case lead.GetState() == stateElected:
		return fmt.Sprintf("%s was elected, but has no majority to commit with: %s", Label(g.Names, best), because)
	case len(voters) == 0:
		return "its voters are not known yet: the cluster may still be forming"
	case able <= len(voters)/2:
		return fmt.Sprintf("an election needs %d of %d voters, and %s", len(voters)/2+1, len(voters), because)
	case best == "" && because != "":
		return "no replica that runs has the data: " + because
	case best == "":
		return "no replica has the data yet"
	}
	return "enough voters run, but have not elected one: if that lasts, check that the nodes reach each other's peer ports"
}

// whyUnable returns why a voter cannot help to elect a leader or to commit, or "".
func (g GroupReports) whyUnable(node string, lead *peerv1.GroupStatus) string {
	switch s, label := g.Of(node), Label(g.Names, node); {
	case !g.Responded(node):
		return label + " does not respond"
	case s == nil:
		return label + " has not opened a replica"
	case !TakesPart(s):
		return fmt.Sprintf("the replica on %s is %s", label, s.GetState())
	case Laggard(lead, s, node) != nil:
		return fmt.Sprintf("%s is behind (%s)", label, Laggard(lead, s, node).GetWhy())
	case s.GetAbstains() && lead.GetState() != stateElected:
		return label + " has a rebuilt replica that votes only once it has caught up"
	}
	return ""
}

// Laggard says why a member does not keep up, or returns nil. Its leader knows whether it stores entries, and only its own status
// tells whether it applies them. Either status may be nil.
func Laggard(lead, own *peerv1.GroupStatus, node string) *peerv1.Laggard {
	if why := own.GetStalled(); why != "" {
		return &peerv1.Laggard{Node: node, Why: why, Stuck: true}
	}
	for _, l := range lead.GetLaggards() {
		if l.GetNode() == node {
			return l
		}
	}
	return nil
}

// WhyBehind returns why a member that runs does not keep up, or "". A new replica without a vote is expected to be behind, as
// long as it makes progress.
func WhyBehind(lead, own *peerv1.GroupStatus, node string) string {
	if l := Laggard(lead, own, node); TakesPart(own) && (l.GetStuck() || slices.Contains(lead.GetVoters(), node)) {
		return l.GetWhy()
	}
	return ""
}

// anyGroup is the id of no group. In the result of ByReplica it states that a node answered, which tells a node without a
// replica from one that did not.
const anyGroup = ^uint32(0)

// ByReplica sorts the answers of Surveyor.All by node and group.
func ByReplica(nodes []*statev1.Node, answers []*peerv1.StatusResponse) Replicas {
	groups := Replicas{}
	for i, node := range nodes {
		for _, g := range answers[i].GetGroups() {
			groups[ReplicaKey{node.GetId(), g.GetGroup()}] = g
		}
		if answers[i] != nil {
			groups[ReplicaKey{node.GetId(), anyGroup}] = nil
		}
	}
	return groups
}

// ListGroups sorts ids, and names the first of these groups.
func ListGroups(ids []uint32) string {
	slices.Sort(ids)
	const most = 8
	names := make([]string, 0, most)
	for _, id := range ids[:min(len(ids), most)] {
		if id == store.CatalogGroup {
			names = append(names, "the catalog")
		} else {
			names = append(names, "shard "+strconv.FormatUint(uint64(id), 10))
		}
	}
	if more := len(ids) - most; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}
