package cluster

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// StatusJSON is the answer of cluster status.
type StatusJSON struct {
	ClusterID     string      `json:"cluster_id"`       // created once, when the cluster forms
	ClusterName   string      `json:"cluster_name"`     // the value of `--cluster`
	NodeID        string      `json:"node_id"`          // the node that responded
	FeatureLevel  uint32      `json:"feature_level"`    // the feature level that the cluster uses
	ReplicasAsked uint32      `json:"replicas_asked"`   // replicas that each shard should have
	Paused        bool        `json:"placement_paused"` // replicas and leaders stay where they are
	Healthy       bool        `json:"healthy"`          // all nodes respond; all groups have a leader and replicas that keep up, and agree on their state
	Problems      []string    `json:"problems"`         // why it is not healthy, a sentence each
	Nodes         []nodeJSON  `json:"nodes"`            // the members
	Catalog       shardJSON   `json:"catalog"`          // the group with id 0
	Shards        []shardJSON `json:"shards"`           // sorted by id, from 1

	AwaitingRestore bool `json:"awaiting_restore,omitempty"` // programs are refused until `spex restore` has finished

	ZoneRisks   []zoneRiskJSON   `json:"zone_risks,omitempty"`   // the zones whose loss would stop a group; they do not count against `healthy`
	ShardAdvice *shardAdviceJSON `json:"shard_advice,omitempty"` // if the cluster has too few shards for its nodes
	SplitWait   string           `json:"split_wait,omitempty"`   // what the next split of a shard waits for; it does not count against `healthy`
}

// nodeJSON is one node of the cluster.
type nodeJSON struct {
	ID            string      `json:"id"`                      // the id of the node
	Name          string      `json:"name"`                    // its name
	Zone          string      `json:"zone,omitempty"`          // the value of `--zone`
	ClientAddress string      `json:"client_address"`          // where clients reach it
	PeerAddress   string      `json:"peer_address"`            // where nodes reach it
	State         string      `json:"state"`                   // `active`, `draining`, `decommissioning` or `removed`
	Gossip        string      `json:"gossip"`                  // `alive`, `dead`, `left` or `unknown`
	Reachable     bool        `json:"reachable"`               // it responded
	CallsOut      bool        `json:"calls_out,omitempty"`     // it did not respond, but calls other nodes
	Version       string      `json:"version"`                 // its release
	Replicas      uint32      `json:"replicas"`                // how many replicas it has
	Leaders       uint32      `json:"leaders"`                 // how many of them lead
	CatalogVoter  bool        `json:"catalog_voter"`           // it votes in the catalog
	ClockOffset   *string     `json:"clock_offset"`            // clock skew: the duration by which it is ahead of the median, if measured
	Alarms        []string    `json:"alarms"`                  // problems that it reports about itself, a sentence each
	Space         *spaceJSON  `json:"space,omitempty"`         // if it measures its disk
	Memory        *memoryJSON `json:"memory,omitempty"`        // if it knows its limit
	Notifications *notifyJSON `json:"notifications,omitempty"` // if it has a receiver
}

// shardJSON is one Raft group; id 0 is the catalog.
type shardJSON struct {
	ID               uint32        `json:"id"`          // 0 is the catalog
	Leader           string        `json:"leader"`      // the id of the leader; empty if there is none
	LeaderName       string        `json:"leader_name"` // its name
	Term             uint64        `json:"term"`        // the newest term
	Formed           bool          `json:"formed"`      // the group has been formed
	Instances        uint64        `json:"instances"`   // the number of instances
	Awaiting         uint64        `json:"awaiting"`
	FailureTolerance *int32        `json:"failure_tolerance"`   // voters that may fail before writes stop; negative if they have; null if unknown
	Replicas         []replicaJSON `json:"replicas"`            // its replicas
	NoLeader         string        `json:"no_leader,omitempty"` // why it has no leader
}

// replicaJSON is one member of a Raft group.
type replicaJSON struct {
	NodeID         string `json:"node_id"`
	NodeName       string `json:"node_name"`
	State          string `json:"state"`            // `leader`, `follower`, `candidate`, `halted`, `refused`, `shutdown`, `missing`, `unreachable`
	Voter          bool   `json:"voter"`            // it has a vote
	AppliedIndex   uint64 `json:"applied_index"`    // the last entry that it has applied
	CommitIndex    uint64 `json:"commit_index"`     // the last entry that it knows as committed
	Lag            uint64 `json:"lag"`              // entries behind the leader's commit index
	StateHash      string `json:"state_hash"`       // with `--state-hash`, the hash of its state
	StateHashIndex uint64 `json:"state_hash_index"` // the log index of that state
	Error          string `json:"error"`            // what is wrong with it, or empty
	Activity       string `json:"activity"`         // how far it is with a copy that it sends, receives or loads, or empty
	Behind         string `json:"behind,omitempty"` // why it runs and yet does not keep up; it does not count for `failure_tolerance`
}

func statusToJSON(s *spexv1.GetStatusResponse) StatusJSON {
	out := StatusJSON{
		ClusterID:     s.GetClusterId(),
		ClusterName:   s.GetClusterName(),
		NodeID:        s.GetNodeId(),
		FeatureLevel:  s.GetFeatureLevel(),
		ReplicasAsked: s.GetReplicasAsked(),
		Paused:        s.GetPlacementPaused(),
		Nodes:         cli.MapSlice(s.GetNodes(), nodeToJSON),
		Catalog:       shardToJSON(s.GetCatalog()),
		Shards:        cli.MapSlice(s.GetShards(), shardToJSON),
	}
	out.AwaitingRestore, out.SplitWait = s.GetAwaitingRestore(), s.GetSplitWait()
	out.ZoneRisks, out.ShardAdvice = cli.MapSlice(s.GetZoneRisks(), zoneRiskToJSON), shardAdviceToJSON(s.GetShardAdvice())
	out.Problems = append([]string{}, statusProblems(out)...)
	out.Healthy = len(out.Problems) == 0
	return out
}

func nodeToJSON(n *spexv1.NodeStatus) nodeJSON {
	return nodeJSON{
		ID:            n.GetId(),
		Name:          n.GetName(),
		Zone:          n.GetZone(),
		ClientAddress: n.GetClientAddress(),
		PeerAddress:   n.GetPeerAddress(),
		State:         stateName(n.GetState()),
		Gossip:        n.GetGossip(),
		Reachable:     n.GetReachable(),
		CallsOut:      n.GetCallsOut(),
		Version:       n.GetVersion(),
		Replicas:      n.GetReplicas(),
		Leaders:       n.GetLeaders(),
		CatalogVoter:  n.GetCatalogVoter(),
		ClockOffset:   clockOffsetJSON(n.GetClockOffset()),
		Alarms:        append([]string{}, n.GetAlarms()...),
		Space:         spaceToJSON(n.GetSpace()),
		Memory:        memoryToJSON(n.GetMemory()),
		Notifications: notifyToJSON(n.GetNotifications()),
	}
}

func clockOffsetJSON(d *durationpb.Duration) *string {
	if d == nil {
		return nil
	}
	text := d.AsDuration().Round(time.Millisecond).String()
	return &text
}

func shardToJSON(s *spexv1.ShardStatus) shardJSON {
	if s == nil {
		s = &spexv1.ShardStatus{}
	}
	return shardJSON{
		ID:               s.GetId(),
		Leader:           s.GetLeader(),
		LeaderName:       s.GetLeaderName(),
		Term:             s.GetTerm(),
		Formed:           s.GetFormed(),
		Instances:        s.GetInstances(),
		Awaiting:         s.GetAwaiting(),
		FailureTolerance: s.FailureTolerance,
		Replicas:         cli.MapSlice(s.GetReplicas(), replicaToJSON),
		NoLeader:         s.GetNoLeader(),
	}
}

func replicaToJSON(r *spexv1.ReplicaStatus) replicaJSON {
	return replicaJSON{
		NodeID:         r.GetNodeId(),
		NodeName:       r.GetNodeName(),
		State:          r.GetState(),
		Voter:          r.GetVoter(),
		AppliedIndex:   r.GetAppliedIndex(),
		CommitIndex:    r.GetCommitIndex(),
		Lag:            r.GetLag(),
		StateHash:      r.GetStateHash(),
		StateHashIndex: r.GetStateHashIndex(),
		Error:          r.GetError(),
		Activity:       r.GetActivity(),
		Behind:         r.GetBehind(),
	}
}
