package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard/store"
)

// stateElected is the state of a replica that Raft has elected. It leads only once it has committed an entry.
const stateElected = "leader"

// nodeReports is what the nodes have said about their groups.
type nodeReports struct {
	// said is the result of groupsByID.
	said map[groupKey]*peerv1.GroupStatus
	// ids has all nodes, in the order of the catalog.
	ids   []string
	names map[string]string
}

func reportsOf(nodes []*statev1.Node, answers []*peerv1.StatusResponse) nodeReports {
	r := nodeReports{said: groupsByID(nodes, answers), names: map[string]string{}}
	for _, node := range nodes {
		r.ids, r.names[node.GetId()] = append(r.ids, node.GetId()), node.GetName()
	}
	return r
}

// groupReports is the part of nodeReports about one group.
type groupReports struct {
	nodeReports
	id uint32
	// placed has the nodes that should have a replica.
	placed []string
}

// about returns the reports about the catalog, a shard, or the child of the split that is under way.
func (r nodeReports) about(id uint32, catalog *fsm.Catalog) groupReports {
	if id == store.CatalogGroup {
		return groupReports{r, id, r.ids}
	}
	placement := catalog.Placement(id)
	if s := catalog.Splitting(); placement == nil && s.GetChild() == id {
		placement = catalog.Placement(s.GetParent())
	}
	return groupReports{r, id, placement.GetReplicas()}
}

func (g groupReports) of(node string) *peerv1.GroupStatus { return g.said[groupKey{node, g.id}] }

func (g groupReports) responded(node string) bool {
	_, ok := g.said[groupKey{node, anyGroup}]
	return ok
}

// label returns the name of a node, or its id if it has no name of its own.
func label(names map[string]string, node string) string {
	for other, name := range names {
		if name == names[node] && other != node {
			return node
		}
	}
	return cmp.Or(names[node], node)
}

// furthest returns the node that knows the group best: the one that was elected last, or else the one with the longest log.
func (g groupReports) furthest() (node string) {
	for _, id := range g.placed {
		s, best := g.of(id), g.of(node)
		switch elected := s.GetState() == stateElected; {
		case len(s.GetVoters()) == 0:
		case elected && (best.GetState() != stateElected || s.GetTerm() > best.GetTerm()),
			best.GetState() != stateElected && s.GetLastIndex() >= best.GetLastIndex():
			node = id
		}
	}
	return node
}

// whyNoLeader explains to an operator why no replica leads the group. It returns "" if one does.
func (g groupReports) whyNoLeader() string {
	if leader, _ := newestLeader(g.id, g.placed, g.said); leader != "" {
		return ""
	}
	best := g.furthest()
	lead, voters := g.of(best), g.placed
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
		return label(g.names, best) + " was elected, and has not applied its log yet"
	case lead.GetState() == stateElected:
		return fmt.Sprintf("%s was elected, but has no majority to commit with: %s", label(g.names, best), because)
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
func (g groupReports) whyUnable(node string, lead *peerv1.GroupStatus) string {
	switch s, label := g.of(node), label(g.names, node); {
	case !g.responded(node):
		return label + " does not respond"
	case s == nil:
		return label + " has not opened a replica"
	case !takesPart(s):
		return fmt.Sprintf("the replica on %s is %s", label, s.GetState())
	case laggard(lead, node) != nil:
		return fmt.Sprintf("%s is behind (%s)", label, laggard(lead, node).GetWhy())
	case s.GetAbstains() && lead.GetState() != stateElected:
		return label + " has a rebuilt replica that votes only once it has caught up"
	}
	return ""
}

// laggard returns what a leader says about a member that does not keep up with it, or nil.
func laggard(lead *peerv1.GroupStatus, node string) *peerv1.Laggard {
	for _, l := range lead.GetLaggards() {
		if l.GetNode() == node {
			return l
		}
	}
	return nil
}

// whyBehind returns why a member that runs does not keep up, or "". A new replica without a vote is expected to be behind, as
// long as it makes progress.
func whyBehind(lead, own *peerv1.GroupStatus, node string) string {
	if l := laggard(lead, node); takesPart(own) && (l.GetStuck() || slices.Contains(lead.GetVoters(), node)) {
		return l.GetWhy()
	}
	return ""
}
