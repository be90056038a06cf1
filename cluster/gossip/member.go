package gossip

import (
	"fmt"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MemberStatus is what gossip reports about a node. It is only a rumour, so it never costs a node
// its vote and never starts a move of data. memberlist does not report which nodes it only
// suspects. Such a node is StatusAlive until memberlist considers it dead.
type MemberStatus int

const (
	// StatusAlive: the node answers, or gossip has not noticed yet that it stopped answering.
	StatusAlive MemberStatus = iota + 1
	// StatusDead: the node stopped answering.
	StatusDead
	// StatusLeft: the node announced that it stops.
	StatusLeft
)

// String returns the status in lower case.
func (s MemberStatus) String() string {
	switch s {
	case StatusAlive:
		return "alive"
	case StatusDead:
		return "dead"
	case StatusLeft:
		return "left"
	default:
		return fmt.Sprintf("status %d", int(s))
	}
}

// Member is a node as it describes itself in gossip.
type Member struct {
	// ID is the node id.
	ID string
	// ClientAddress and PeerAddress are the host:port of the node's listeners for clients and for
	// other nodes.
	ClientAddress string
	PeerAddress   string
	// ClusterID is the id of the node's cluster, "" while it has none.
	ClusterID string
	// Version is the node's release, FeatureLevel the newest feature level that the node can apply.
	Version      string
	FeatureLevel uint32
	// Zone is the node's zone, "" if it has none.
	Zone string
	// GossipAddress and Status are not sent by the node: the node that receives the data adds them.
	GossipAddress string
	Status        MemberStatus
}

// Node returns the member in the form that the catalog stores. It leaves out the zone, which an outdated cluster may not know.
func (m Member) Node() *statev1.Node {
	return &statev1.Node{
		Id:            m.ID,
		Name:          NodeName(m.ID),
		ClientAddress: m.ClientAddress,
		PeerAddress:   m.PeerAddress,
		FeatureLevel:  m.FeatureLevel,
		Version:       m.Version,
	}
}

// CheckRelease returns a refusal if a node runs a release that is too old to share a cluster with this one.
func CheckRelease(node *statev1.Node) error {
	if node.GetFeatureLevel() >= feature.Oldest {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL,
		"the node %s runs Spex %s with feature level %d, and this release works only beside nodes with level %d or higher: "+
			"stop all nodes, and start the new release on their data directories (docs/upgrading.md)",
		node.GetName(), node.GetVersion(), node.GetFeatureLevel(), feature.Oldest)
}

// CheckReleases returns the first refusal of CheckRelease for the members that are alive.
func CheckReleases(members []Member) error {
	for _, m := range members {
		if err := CheckRelease(m.Node()); err != nil && m.Status == StatusAlive {
			return err
		}
	}
	return nil
}
