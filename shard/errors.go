package shard

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ErrHasState is returned by Bootstrap when the group has a log, a term or a snapshot
// already, or has heard from a leader.
var ErrHasState = errors.New("the group has state already and cannot be bootstrapped again")

// ErrNotVoter is returned by Bootstrap on a node that is not among the voters.
var ErrNotVoter = errors.New("only a voter of the first configuration can bootstrap a group")

// newError returns an error of this group. notApplied states that the command will
// certainly not take effect.
func (g *Group) newError(reason typesv1.Reason, notApplied bool, format string, args ...any) *refusal.Error {
	message := fmt.Sprintf("group %d on node %s: ", g.cfg.ID, g.cfg.NodeID) + fmt.Sprintf(format, args...)
	if why := g.stall.describe(); why != "" {
		message += "; the replica is behind: " + why
	}
	return &refusal.Error{
		Reason:     reason,
		Message:    message,
		Shard:      g.cfg.ID,
		NotApplied: notApplied,
	}
}

// notLeader is the error of a node that does not lead, or has not applied its command
// Lead yet.
func (g *Group) notLeader() *refusal.Error {
	leader, known := g.Leader()
	if known && leader == g.cfg.NodeID {
		// Raft has elected this node, but the node does not serve as leader yet, or no
		// longer does. The error names no leader, because there is no other node that the
		// caller could try.
		leader, known = "", false
	}
	var e *refusal.Error
	if known {
		e = g.newError(typesv1.Reason_REASON_NOT_LEADER, true, "this node does not lead; %s does", leader)
	} else {
		e = g.newError(typesv1.Reason_REASON_NOT_LEADER, true, "this node does not lead, and knows of no leader")
	}
	e.LeaderID = leader
	return e
}

func (g *Group) haltedError(notApplied bool) *refusal.Error {
	return g.newError(typesv1.Reason_REASON_GROUP_HALTED, notApplied, "halted: %v", g.adapter.haltCause())
}

func (g *Group) closedError() *refusal.Error {
	return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "the group is closed")
}

func (g *Group) unknownOutcome(cause error) *refusal.Error {
	return g.newError(typesv1.Reason_REASON_OUTCOME_UNKNOWN, false, "the outcome of the command is unknown: %v", cause)
}

// raftError translates the error of one of Raft's futures. It is the only place that
// decides what an error of Raft means for a command. raft.ErrNotLeader,
// raft.ErrLeadershipTransferInProgress and raft.ErrEnqueueTimeout mean that Raft never
// wrote the entry. Any other error may come after Raft wrote the entry, and the next
// leader may still commit it. That includes ErrRaftShutdown, which Raft also returns for
// entries that were committed and not yet applied.
func (g *Group) raftError(err error) *refusal.Error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return g.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "the group accepted no entry for %v", g.cfg.Timing.Enqueue)
	default:
		return g.unknownOutcome(err)
	}
}
