package gossip

import (
	"fmt"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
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

// Node returns the member in the form that the catalog stores. It leaves out the zone, which a cluster may not know yet.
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
