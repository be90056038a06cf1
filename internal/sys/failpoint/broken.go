package failpoint

// This file breaks promises of the service on purpose, so that tests can prove
// that their checks notice it.
//
// Without the build tag spexbroken, the package does nothing, and the compiler removes
// the code that depends on it. With the tag, a process breaks the promises that the
// environment names:
//
//	SPEX_BROKEN=ack-before-commit,reads-unconfirmed
//
// Such a build must never hold data that matters. It prints a warning when it starts.

// BrokenEnv is the environment variable that names the promises to break, separated by commas.
const BrokenEnv = "SPEX_BROKEN"

// Break names one promise that the process does not keep.
type Break string

// The promises that a process can break.
const (
	// AckBeforeCommit lets a leader count a follower for the majority before the follower
	// has received the entry and written it to disk. So the leader alone is a majority.
	AckBeforeCommit Break = "ack-before-commit"
	// CopyAwaitsCommit lets a leader that has restarted send no copy before it has committed an entry.
	CopyAwaitsCommit Break = "copy-awaits-commit"
	// CopyOverSplit lets a copy replace a replica that has stored a split and not applied it.
	CopyOverSplit Break = "copy-over-split"
	// CutBeforeCheckpoint cuts the Raft log of a shard without waiting until its state is on disk.
	CutBeforeCheckpoint Break = "cut-before-checkpoint"
	// DedupeOff applies a request each time it arrives, instead of once.
	DedupeOff Break = "dedupe-off"
	// MinIndexIgnored answers reads at once, without waiting until the replica has applied the log
	// up to the index that the read requires.
	MinIndexIgnored Break = "min-index-ignored"
	// OwnershipIgnored lets a shard take writes and reads of the slots that it has given away in a split.
	OwnershipIgnored Break = "ownership-ignored"
	// ReadsUnconfirmed answers linearizable reads without asking the voters whether
	// there is a newer leader, even if the node's leadership ended up to ten seconds ago.
	ReadsUnconfirmed Break = "reads-unconfirmed"
	// TailLost removes the last entries from the Raft logs each time the process starts.
	TailLost Break = "tail-lost"
	// VerdictTwice records a second, different verdict shortly after the first one.
	VerdictTwice Break = "verdict-twice"
)

// Breaks returns all breaks.
func Breaks() []Break {
	return []Break{AckBeforeCommit, CopyAwaitsCommit, CopyOverSplit, CutBeforeCheckpoint, DedupeOff, MinIndexIgnored, OwnershipIgnored, ReadsUnconfirmed, TailLost, VerdictTwice}
}
