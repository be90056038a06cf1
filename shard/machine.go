package shard

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm/machine"
)

// Machine is a replicated state machine. The group calls Apply, Snapshot and Restore
// from one goroutine at a time. It may call Applied concurrently with them. The machine
// itself synchronizes these calls, and any reads by other callers.
type Machine interface {
	// Apply applies the entry with the given Raft log index, and returns one result for
	// each of its commands, in order. An error or a panic means that this replica cannot
	// apply the entry, and the group halts on this node. The refusal of a command is a
	// Result, not an error. Apply must not change data, which Raft may still send
	// to other nodes.
	Apply(index uint64, data []byte) ([]machine.Result, error)
	// Snapshot pins an immutable view of the state. It must be quick: no entry is
	// applied until it returns.
	Snapshot() machine.Snapshot
	// Restore replaces the whole state with the state of a snapshot. On an error the
	// machine must keep its old state.
	Restore(r io.Reader) error
	// Applied returns the log index of the last entry applied, 0 at the beginning.
	Applied() uint64
}

// unreadMachine is a Machine that can save work for entries whose results no caller waits for.
type unreadMachine interface {
	// ApplyUnread is like Apply, but may leave out values of results. It must not leave out a value that
	// Config.OnApply needs on a node that does not lead.
	ApplyUnread(index uint64, data []byte) ([]machine.Result, error)
}

// Stores holds the durable state of a group. The caller that opened the stores closes
// them, after the group.
type Stores struct {
	// Logs must report IsMonotonic (see shard/store) and return
	// raft.ErrLogNotFound unwrapped.
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// LogSize returns the size of the log, or of its part after the newest snapshot.
	// Status reports it, and the group computes the mean size of an entry from it. If
	// LogSize is nil, the group computes the mean from the entries applied since the
	// snapshot.
	LogSize func() (bytes int64, entries uint64)
	// Returned is set when this node had a replica of the group before and deleted it.
	// The new replica has no vote until it has caught up with a leader. Its stable
	// store must hold the term of the deleted replica.
	Returned bool
	// State is the part of the machine that is on disk, and nil for a machine that is all in memory.
	State DiskState
}

// Confirmer asks other nodes for their term.
type Confirmer interface {
	// Confirm asks a node whether its current term in the group is exactly the given
	// term. The node must give its answer after the call began; an earlier answer does
	// not count. Confirm must return soon after ctx ends. It is called concurrently.
	Confirm(ctx context.Context, nodeID string, group uint32, term uint64) (bool, error)
}

// Applied is the outcome of a command that was committed and applied.
type Applied struct {
	// Index is the log index of the entry that carried the command.
	Index uint64
	// Result is the machine's result; a refusal is in Result.Err.
	Result machine.Result
	// Times belongs to the entry. It is nil if the command was in none.
	Times *EntryTimes
}

// LeaderState is a node's knowledge about the leadership of a group. Only the latest
// value counts.
type LeaderState struct {
	// Leader is the id of the node that leads, empty when unknown.
	Leader string
	// Term is the latest term that this node has seen.
	Term uint64
	// Leading is set when this node leads in Term and has applied the command Lead{Term}.
	Leading bool
}
