package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/effort"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Limits that hold for every group unless its Config says otherwise.
const (
	// MaxEntryBytes bounds the data of one log entry.
	MaxEntryBytes = 256 << 10
	// MaxEntryCommands bounds the number of commands in one log entry.
	MaxEntryCommands = 1024
	// MaxClientCommandBytes bounds a command that carries a client's request:
	// InitInstance, Step and DeleteInstance. Commands that nodes compose may be as
	// large as an entry.
	MaxClientCommandBytes = 64 << 10
	// MaxAppendEntries bounds the number of entries in one AppendEntries message, so that
	// a message has at most MaxAppendEntries*MaxEntryBytes bytes of data.
	MaxAppendEntries = 64
	// DefaultQueueCommands is how many commands may wait to be proposed.
	DefaultQueueCommands = 8192
	// DefaultSnapshotBytes is the default of Config.SnapshotBytes: how much log is
	// applied before a snapshot is due.
	DefaultSnapshotBytes = 8 << 20
	// DefaultTrailingBytes is the default of Config.TrailingBytes: how much log is kept
	// although a snapshot covers it, for followers that are a little behind.
	DefaultTrailingBytes = 16 << 20
)

// Timing holds the periods of a group. A field that is zero gets its value from LAN.
type Timing struct {
	// Heartbeat is how long a follower waits for a message of the leader before it
	// campaigns. The leader sends heartbeats about ten times as often.
	Heartbeat time.Duration
	// Election is how long a candidate waits before it campaigns again. It is at
	// least Heartbeat.
	Election time.Duration
	// LeaderLease is how long a leader that has lost contact with a majority continues to
	// lead before it steps down. It is at most Heartbeat.
	LeaderLease time.Duration
	// Commit is how long a leader with nothing else to send waits before it sends the
	// commit index to the followers. It decides how stale an idle follower is, and how
	// much traffic an idle group causes.
	Commit time.Duration
	// Enqueue is how long Raft may take to accept an entry. After that the callers
	// learn that their commands were not applied.
	Enqueue time.Duration
	// Confirm bounds a confirm round, in which a leader asks the voters to confirm its
	// term before it answers linearizable reads.
	Confirm time.Duration
	// Drain bounds how long a group that closes or halts waits for the batch in flight.
	Drain time.Duration
	// Refused is how long a follower waits for a message of the leader before it checks
	// whether the leader's process is gone. After the group was opened, Refused is also
	// how long a node waits before it checks whether there is a leader at all. Refused
	// should exceed the longest pause between two heartbeats, which is a fifth of
	// Heartbeat.
	Refused time.Duration
	// Silent is how long a majority of the voters must have heard no leader before one of
	// them campaigns, even if the leader's process may still run. It should be well above
	// the time for which a busy machine delays a healthy leader, and a little less than
	// Heartbeat: if a voter's own timer fires first, that voter must wait for an election
	// timeout, because other voters still believe in the leader.
	Silent time.Duration
}

// LAN returns the timing for nodes of one site. A leader whose process ended is replaced
// in about half a second. A leader that hangs or was cut off is replaced in less than two
// seconds. If a node gets no processor time for a second, that has no consequences.
func LAN() Timing {
	return Timing{
		Heartbeat:   1500 * time.Millisecond,
		Election:    1500 * time.Millisecond,
		LeaderLease: 1500 * time.Millisecond,
		Commit:      500 * time.Millisecond,
		Enqueue:     2 * time.Second,
		Confirm:     time.Second,
		Drain:       2 * time.Second,
		Refused:     400 * time.Millisecond,
		Silent:      1400 * time.Millisecond,
	}
}

// WAN returns the timing for nodes with round trips of up to about 300 ms, over links
// that lose packets. A leader whose process ended is replaced in three to four seconds,
// and a leader that hangs or was cut off in six to eight seconds, or nine if the vote is
// split.
func WAN() Timing {
	return Timing{
		Heartbeat:   6 * time.Second,
		Election:    6 * time.Second,
		LeaderLease: 5 * time.Second,
		Commit:      time.Second,
		Enqueue:     5 * time.Second,
		Confirm:     3 * time.Second,
		Drain:       5 * time.Second,
		Refused:     1500 * time.Millisecond,
		Silent:      5500 * time.Millisecond,
	}
}

// Test returns a timing for tests with all nodes in one process.
func Test() Timing {
	return Timing{
		Heartbeat:   600 * time.Millisecond,
		Election:    600 * time.Millisecond,
		LeaderLease: 500 * time.Millisecond,
		Commit:      20 * time.Millisecond,
		Enqueue:     time.Second,
		Confirm:     500 * time.Millisecond,
		Drain:       500 * time.Millisecond,
		Refused:     150 * time.Millisecond,
		Silent:      550 * time.Millisecond,
	}
}

// Config holds the parts and the settings of a group. ID, NodeID, Machine, Stores and
// Transport are required, and so is Confirmer for a group with more than one voter. The
// other fields have defaults.
type Config struct {
	// ID is the group's number: 0 for the catalog, 1 and up for the shards.
	ID uint32
	// NodeID is this node's id, which is also its Raft address: the transport's
	// LocalAddr must be equal to it.
	NodeID  string
	Machine Machine
	Stores  Stores
	// Transport carries this group's messages. It must support pre-vote. If it has a
	// Close method, the group calls it when the group closes, possibly twice.
	Transport raft.Transport
	Confirmer Confirmer
	// Failover detects a lost leader before Raft's own timers do. If Failover is nil,
	// only Raft's timers detect it.
	Failover Failover
	// Room asks another node how many bytes are free on its disk, before a group with Stores.State sends it a snapshot.
	// If need is free, the node keeps it for this group.
	// ok is false if the node does not answer, or does not run the group. If Room is nil, the group does not ask.
	Room   func(ctx context.Context, nodeID string, need uint64) (free uint64, ok bool)
	Timing Timing
	// Logger receives the group's log lines, with the group's number in the attribute
	// group. The default discards them.
	Logger *slog.Logger
	// Now is the clock that stamps entries. The default is time.Now.
	Now func() time.Time
	// BeforeLead is called before a new leader stamps its first entry, so that the owner can check Now. The group has no leader
	// that serves until BeforeLead returns. It may be nil.
	BeforeLead func(context.Context)
	// BeforeServing is called when a leader has applied its command Lead. A new leader serves only once it has returned nil, and
	// tries again after an error. propose applies a command meanwhile, and also returns a refusal. It may be nil.
	BeforeServing func(ctx context.Context, g *Group, propose func(*statev1.Command) error) error
	// FeatureLevel is the feature level that a replica needs to apply the entries which
	// this node proposes. Group.SetFeatureLevel changes it for later entries.
	FeatureLevel uint32

	// Announce makes a leader tell its followers at once that an entry is committed. It costs one more entry for
	// each pause between writes.
	Announce bool

	// OnApply is called after each applied entry, on the goroutine that applies
	// entries. It must not block, and must not keep entry or results after it returns.
	OnApply func(index uint64, entry []byte, results []machine.Result)
	// OnRestore is called after a snapshot replaced the machine's state, also during
	// Open. The rules for OnApply also hold for OnRestore.
	OnRestore func(index uint64)
	// OnHalt is called once, from a goroutine of the group, when the group has halted.
	// It must not wait for the group.
	OnHalt func(error)
	// OnStuck is called at most once, from a goroutine of the group, when Raft is in a
	// state that it does not leave on its own. The owner should close the group and
	// open it again, with a new Machine. OnStuck must not wait for the group.
	OnStuck func(error)
	// OnLeader is called from a goroutine of the group with the latest LeaderState
	// whenever it has changed. Changes in quick succession may be reported as one.
	// OnLeader must not wait for the group and should return soon.
	OnLeader func(LeaderState)

	// MaxEntryBytes and MaxEntryCommands bound one batch, and QueueCommands bounds the
	// commands that may wait. The defaults are MaxEntryBytes, MaxEntryCommands and
	// DefaultQueueCommands.
	MaxEntryBytes    int
	MaxEntryCommands int
	QueueCommands    int
	// Meter is for the server. If it is set, it must observe the machine, and the group also bounds the work of a batch.
	// Commands then keep their order only within each instance.
	Meter *effort.Meter
	// SnapshotBytes is how much log is applied before a snapshot is due. After a large
	// snapshot the limit is higher: a quarter of the size of that snapshot, but at most
	// eight times SnapshotBytes. A restart reads a snapshot about four times as fast as
	// it applies log of the same size. So a restart spends at most half of its time on
	// the log, and the bytes written for snapshots stay in proportion to the log.
	// Groups that store markers take snapshots sooner if the host has much log (see replay).
	// TrailingBytes is how much log is kept although a snapshot covers it. The defaults
	// are DefaultSnapshotBytes and DefaultTrailingBytes.
	SnapshotBytes int64
	TrailingBytes int64

	// turns makes all groups of a host write their snapshots one after the other.
	turns *snapshotTurns
}

// withDefaults sets the fields that were left out and refuses a Config that cannot
// work.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.NodeID == "":
		return c, errors.New("shard: Config.NodeID is empty")
	case c.Machine == nil:
		return c, errors.New("shard: Config.Machine is nil")
	case c.Stores.Logs == nil || c.Stores.Stable == nil || c.Stores.Snapshots == nil:
		return c, errors.New("shard: Config.Stores needs Logs, Stable and Snapshots")
	case c.Transport == nil:
		return c, errors.New("shard: Config.Transport is nil")
	}
	if _, ok := c.Transport.(raft.WithPreVote); !ok {
		return c, errors.New("shard: the transport does not support pre-vote")
	}
	if addr := string(c.Transport.LocalAddr()); addr != c.NodeID {
		return c, fmt.Errorf("shard: the transport's address is %q, but must be the node id %q", addr, c.NodeID)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.turns == nil {
		c.turns = newTurns()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	setDefault(&c.MaxEntryBytes, MaxEntryBytes)
	setDefault(&c.MaxEntryCommands, MaxEntryCommands)
	setDefault(&c.QueueCommands, DefaultQueueCommands)
	setDefault(&c.SnapshotBytes, DefaultSnapshotBytes)
	setDefault(&c.TrailingBytes, DefaultTrailingBytes)
	if c.MaxEntryBytes <= entryOverhead || c.MaxEntryCommands < 0 || c.QueueCommands < 0 || c.SnapshotBytes < 0 || c.TrailingBytes < 0 {
		return c, errors.New("shard: Config.MaxEntryBytes is too small for an entry, or another limit of Config is negative")
	}
	lan := LAN()
	setDefault(&c.Timing.Heartbeat, lan.Heartbeat)
	setDefault(&c.Timing.Election, lan.Election)
	setDefault(&c.Timing.LeaderLease, lan.LeaderLease)
	setDefault(&c.Timing.Commit, lan.Commit)
	setDefault(&c.Timing.Enqueue, lan.Enqueue)
	setDefault(&c.Timing.Confirm, lan.Confirm)
	setDefault(&c.Timing.Drain, lan.Drain)
	setDefault(&c.Timing.Refused, lan.Refused)
	setDefault(&c.Timing.Silent, lan.Silent)
	return c, nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
