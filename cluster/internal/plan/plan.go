package plan

import (
	"fmt"
	"time"
)

// NodeState is the state of a node in the catalog.
type NodeState int

const (
	// Active nodes hold replicas and lead shards.
	Active NodeState = iota
	// Draining nodes keep their replicas, get no new ones, and lose their leaderships. Operators
	// drain a node before maintenance.
	Draining
	// Decommissioning nodes leave the cluster for good, or are already lost. They lose all their
	// replicas, and then the catalog forgets them.
	Decommissioning
	// Removed nodes are those that the catalog has forgotten. A removed node that is still a member
	// of a group must leave the group. This happens in the catalog's own group, where the node is
	// still a member when the catalog forgets it.
	Removed
)

// String returns the state in lower case.
func (s NodeState) String() string {
	switch s {
	case Active:
		return "active"
	case Draining:
		return "draining"
	case Decommissioning:
		return "decommissioning"
	case Removed:
		return "removed"
	}
	return fmt.Sprintf("NodeState(%d)", int(s))
}

// Node is a node that the catalog knows.
type Node struct {
	// ID is the name in configurations and placements; Name is for people.
	ID, Name string
	// Zone names the nodes that may fail together, and is "" if it is not known.
	Zone  string
	State NodeState
	// Alive reports whether the node has answered recently. SilentFor is how long it has not
	// answered, and 0 while it is alive. A node with a Reachable replica is alive.
	Alive     bool
	SilentFor time.Duration
	// Short reports that the node's disk has too little free space. Until it has enough, the
	// planner treats an Active node as a Draining one.
	Short bool
	// Unheard reports that the node has not yet sent how much free space its disk has. The node
	// gets no new replicas, since it might have to lose them at once.
	Unheard bool
	// Away reports that the node did not answer when it was last asked, or that it stops. Nothing is
	// placed on it, although its replicas stay where they are.
	Away bool
	// NotReady is what the node waits for before it serves clients, "" if it serves. Leaderships are
	// not moved to it while another node can lead.
	NotReady string
	// TransferPause is for how much longer the node gets no leadership, because a transfer to it has failed.
	TransferPause time.Duration
	// Full reports that the node has stopped its shards for lack of disk space, and did not recover
	// soon. Its replicas of shards are replaced, as those of a dead node.
	Full bool
	// Crowded reports that the disk has no room for another replica. MaxNew is how many more have
	// room, with 0 for no limit.
	Crowded bool
	MaxNew  int
	// Disk describes the disk for the operator, and may be "".
	Disk string
}

// Replica is one member of a group's Raft configuration.
type Replica struct {
	Node  string
	Voter bool
	// Reachable reports that the node answers for this group.
	Reachable bool
	// Applied is the last log index that the replica applied.
	Applied uint64
	// CaughtUpFor is how long the replica has kept up with the leader without a break. A replica
	// that is only a moment behind keeps up. 0 means that the replica does not keep up.
	CaughtUpFor time.Duration
}

// Group is a Raft group: the catalog, or a shard.
type Group struct {
	// ID is 0 for the catalog and the shard's id otherwise.
	ID uint32
	// Leader is the node that leads the group, "" when none is known.
	Leader string
	// Commit is the leader's commit index.
	Commit uint64
	// Replicas is the Raft configuration of the group's leader, which is authoritative.
	Replicas []Replica
	// Placed is the group's entry in the catalog's placement table: the nodes that hold a replica
	// or should open one. The planner ignores it for the catalog itself.
	Placed []string
	// Busy reports that a change of this group is under way.
	Busy bool
}

// Settings are the settings of the cluster that concern placement.
type Settings struct {
	// Replicas is how many nodes should hold each shard, at least 1.
	Replicas int
	// DeadAfter is how long a node may be silent before it is replaced; 0 or less means never.
	DeadAfter time.Duration
	// Stabilise is how long a replica must be caught up before it gets a vote.
	Stabilise time.Duration
	// MaxConcurrent bounds how many groups change at the same time; less than 1 counts as 1.
	MaxConcurrent int
	// Paused stops all changes.
	Paused bool
}

// State is the whole input of the planner. The order of its slices does not matter.
type State struct {
	Nodes    []Node
	Groups   []Group
	Settings Settings
}

// Kind is the kind of a Change.
type Kind int

const (
	// Place adds Node to the group's entry in the catalog's placement table; the
	// node then opens an empty replica and waits for the leader.
	Place Kind = iota
	// AddNonvoter adds Node to the Raft configuration, without a vote.
	AddNonvoter
	// Promote gives Node, a member without a vote, its vote.
	Promote
	// Transfer moves the leadership to Node, away from From.
	Transfer
	// Remove takes Node out of the Raft configuration.
	Remove
	// Unplace takes Node out of the placement table; the node then closes the
	// replica and deletes its state.
	Unplace
	// RemoveNode makes the catalog forget Node, which no longer holds a shard. Node leaves the
	// catalog's group only after that, so that it learns of its removal.
	RemoveNode
	// Demote takes the vote of Node, which stays a member of the group. Only the catalog needs this
	// kind, since every node has a replica of it.
	Demote
)

// kindNames are the names of the kinds for people and in JSON.
var kindNames = [...]string{"place", "add", "promote", "transfer", "remove", "unplace", "remove-node", "demote"}

// String returns the kind in lower case: place, add, promote, transfer, remove,
// unplace, remove-node or demote.
func (k Kind) String() string {
	if k >= 0 && int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("Kind(%d)", int(k))
}

// Change is one step of one group. It is safe in the State from which it was computed.
type Change struct {
	Kind  Kind
	Group uint32
	Node  string
	// From is the present leader when Kind is Transfer, and empty otherwise.
	From string
	// Why is a sentence for the operator.
	Why string
}

// Waiting is a change that the planner wants but does not make now, with the reason.
type Waiting struct {
	Group uint32
	// Node is the node that the planner waits for, "" if it waits for no particular node.
	Node string
	// Why is a sentence for the operator.
	Why string
}
