package shard

import (
	"slices"
	"strings"
	"time"
)

const (
	// StateHalted is the Status.State of a group that halted on this node.
	StateHalted = "halted"
	// StateShutdown is the Status.State of a group that was closed.
	StateShutdown = "shutdown"
)

// Status is this node's view of the group. Its fields are read one after the other, so
// they may not fit together while the group changes.
type Status struct {
	Group uint32
	// State is leader, follower, candidate, shutdown or halted.
	State string
	Term  uint64
	// Leader is a node id, empty when unknown.
	Leader string
	// Leading is set when this node leads and has applied its command Lead.
	Leading bool
	// Applied is the log index of the last command that the machine applied. It can be
	// compared between replicas.
	Applied uint64
	// Commit and Last are indexes of Raft's log. They also count entries that are not
	// commands.
	Commit uint64
	Last   uint64
	// Halted is the reason why the group halted, nil while it works.
	Halted error
	// LastContact is when a follower last heard from the leader; zero if never.
	LastContact time.Time
	// Voters and Nonvoters are node ids of the latest configuration.
	Voters    []string
	Nonvoters []string
	// Settled is set on a leader when the latest configuration is certain to be committed
	// and no change of membership is under way.
	Settled bool
	// Queued is how many commands wait to be proposed.
	Queued int
	// LogBytes and LogEntries are the size of the log, 0 when the store does not report
	// it.
	LogBytes   int64
	LogEntries uint64
	// Activity says for people how far the replica is with the copies that it sends, receives or loads. It is empty if
	// there are none.
	Activity string
	// Laggards has the members that do not keep up, sorted by id. Only the replica that Raft has elected knows them.
	Laggards []Laggard
	// Abstains is set while the replica gives no vote, since it was deleted on this node and has not caught up again.
	Abstains bool
	// Stalled is set while the replica has spent more than ten seconds on one entry, waiting included. It is a clause for people
	// that says what the replica waits for.
	Stalled string
}

// Status returns the state of the group on this node. It never blocks for long. It
// works on a halted or closed group as long as the group's stores are open.
func (g *Group) Status() Status {
	leader, _ := g.Leader()
	_, leading := g.Leading()
	voters, nonvoters, settled := g.settledMembers()
	s := Status{
		Group:       g.cfg.ID,
		State:       strings.ToLower(g.raft.State().String()),
		Term:        g.raft.CurrentTerm(),
		Leader:      leader,
		Leading:     leading,
		Applied:     g.adapter.appliedIndex(),
		Commit:      g.raft.CommitIndex(),
		Last:        g.raft.LastIndex(),
		Halted:      g.adapter.haltCause(),
		LastContact: g.raft.LastContact(),
		Voters:      voters,
		Nonvoters:   nonvoters,
		Settled:     settled,
		Queued:      g.queue.length(),
		Activity:    g.adapter.activities.String(),
		Stalled:     g.stall.describe(),
	}
	s.Abstains = g.returning != nil && !g.returning.votes()
	if g.raftLeads() {
		s.Laggards = g.laggards.list(s.Term, slices.Concat(voters, nonvoters))
	}
	switch {
	case s.Halted != nil:
		s.State = StateHalted
	case g.ctx.Err() != nil:
		// Raft may still report another state: its main loop ends later.
		s.State = StateShutdown
	}
	if g.cfg.Stores.LogSize != nil && g.ctx.Err() == nil {
		s.LogBytes, s.LogEntries = g.cfg.Stores.LogSize()
	}
	return s
}
