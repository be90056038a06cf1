package cluster

import (
	"fmt"

	"github.com/spexio/spex/internal/wire/protocol"
)

// minorityProblem returns a warning if the node that gave the status reaches no majority of the members, and otherwise "".
// Such a node cannot tell whether the others are down, or serve without it.
func minorityProblem(s StatusJSON) string {
	self := s.NodeID
	view := protocol.MajorityView{}
	for _, n := range s.Nodes {
		if n.ID == s.NodeID {
			self = nodeLabel(n.ID, n.Name)
		}
		view.Add(nodeLabel(n.ID, n.Name), n.Reachable, n.State == "removed")
	}
	if !view.Lacks() {
		return ""
	}
	return fmt.Sprintf("this is only the view of %s, which reaches %d of %d nodes and may be cut off while the others serve: "+
		"ask them with --addr, and start those that are down, before you change the cluster", self, view.Reached(), len(view))
}
