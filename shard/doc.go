// Package shard runs the Raft groups of a node. A Host holds them.
//
// A Group replicates a Machine: it proposes commands, serves linearizable reads, takes
// snapshots and reports the leader. It does not know what the machine does: a shard and
// the catalog are the same Group with different machines. Only this package,
// shard/store and the transport use hashicorp/raft.
//
// # Mechanism
//
// Commands of concurrent callers are batched. A group has one batch in flight; the next
// batch holds the commands that arrive in the meantime. A batch is one Raft log entry,
// a statev1.Entry (propose.go, queue.go).
//
// A new leader first commits and applies the command Lead{term}. Until then it proposes
// no other command and answers no linearizable read (leader.go).
//
// For a linearizable read the leader asks the voters whether they are still in its term.
// One such round serves all reads that wait (read.go has the argument).
//
// An entry that the machine cannot apply halts the group on this node: the machine
// applies no later entry, the group takes no snapshot and shuts Raft down, and the
// process lives on (halt.go).
//
// The machine of a shard keeps its state on disk (Stores.State, state.go). It takes checkpoints by
// itself, so it may be ahead of Raft's snapshot, and the group skips the entries that it has. Its
// snapshots are markers: a few bytes that are stored after a checkpoint is durable, and only then
// does Raft cut the log. A follower that is too far behind gets the present state in place of the
// marker (copy.go), and the leader keeps the log after it meanwhile (hold.go).
//
// Raft has states that it leaves only when the group is closed and opened again. The
// group detects and reports them (stuck.go).
//
// # Key decisions and trade-offs
//
//   - A group does not shut down when this node is removed from it: ShutdownOnRemove is
//     off. When Raft shuts itself down, it may never answer the future of a command that
//     was committed in the same step. So the owner closes the group after this node was
//     removed.
//   - A follower learns the commit index with the next message of the leader. In an idle
//     group that message comes after Timing.Commit, or after twice that time. A read on a
//     follower waits for that message.
//   - Raft's own snapshot timer is off. The group measures the log in bytes, because
//     the sizes of entries differ by three orders of magnitude (snapshot.go).
//   - Raft reports metrics to the process-wide sink of go-metrics, and does not say which
//     group they belong to. The default sink discards them, and no part of Spex may
//     install another sink. A group reports its numbers in its Status instead.
//   - Raft's addresses are node ids; the transport finds the network address.
package shard
