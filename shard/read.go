package shard

import (
	"context"
	"errors"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// readResult is the result of a confirm round for the reads that waited for it.
type readResult struct {
	// commit is the commit index that the reads must wait for.
	commit uint64
	err    *refusal.Error
}

// ReadIndex prepares a linearizable read. After ReadIndex has returned, the state of
// the machine on this node contains every command that was acknowledged before the
// call, and every command that a linearizable read on any node had seen before the
// call. Another replica may serve the same read after it has applied the returned index
// (WaitApplied).
//
// An error is an *refusal.Error: NOT_LEADER when this node does not lead or was deposed,
// NO_LEADER when no majority confirmed in time, QUEUE_FULL, GROUP_HALTED or
// UNAVAILABLE.
//
// # Why this is linearizable
//
// This node asks the voters in a confirm round. The round begins after the read arrived,
// while this node leads term T and has applied Lead{T}. The round first notes Raft's
// commit index C. Take a command that was acknowledged, or seen by a linearizable read,
// before this read arrived. There are three cases.
//
//  1. The command was committed in a term before T. Then every later leader has it in
//     its log. In this node's log it is below Lead{T}, and this node has applied
//     Lead{T}.
//  2. The command was committed in T. Then this node committed it, and this node's commit
//     index had reached the command before any node could apply the command. So the
//     command is at C or below.
//  3. The command was committed in a term after T. Then some leader of a term after T had
//     been elected before the commit. Let U be the term of the first such leader. A
//     majority of the voters of U's leader had a term of U or more before this read
//     arrived, and terms never fall. The round asks the voters after the read arrived,
//     and a voter says yes only when its term is exactly T. So no voter of U's majority
//     says yes. But any majority that says yes shares a voter with U's majority. This is
//     plain when both are majorities of one configuration. Otherwise the configuration of
//     U's leader differs from this node's latest one in one voter, and majorities of two
//     such configurations share a voter too. The two configurations cannot differ by
//     more: configurations change one voter at a time, and a leader begins a change only
//     when the previous change and an entry of its own term are committed. So U's leader
//     has this node's last committed configuration, and beyond it at most the change that
//     this node has in progress.
//
// So after a majority has said yes, only cases 1 and 2 are left. It is then enough to
// wait until this node's machine has applied the commands up to C. This wait ends.
// Above Lead{T} the log has only commands and changes of configuration, and Raft hands
// all of them to the fsmAdapter. Raft does not hand over no-ops, but the no-op of T is
// below Lead{T}.
//
// C must be the commit index, not the index of the last command applied here. The last
// command applied here covers all commands that were acknowledged. But a follower may
// have applied, and shown to a linearizable read, a command that this node has committed
// and not yet applied.
//
// The round does not ask non-voters: their terms prove nothing about elections. A voter's
// answer to an earlier question, such as a heartbeat, does not count: the voter may have
// taken part in an election after it. A pause of this process does no harm: the answers
// may be old when the read ends, but they are never older than the beginning of the read.
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	if failpoint.BreaksEnabled && LedLately(g) {
		return g.adapter.appliedIndex(), nil
	}
	if _, err := g.awaitLeading(ctx); err != nil {
		return 0, err
	}
	done := make(chan readResult, 1)
	g.mu.Lock()
	full := len(g.reads) >= g.cfg.QueueCommands
	if !full {
		g.reads = append(g.reads, done)
	}
	g.mu.Unlock()
	if full {
		return 0, g.newError(typesv1.Reason_REASON_QUEUE_FULL, true, "%d reads wait already", g.cfg.QueueCommands)
	}
	g.readWake.Set()
	select {
	case result := <-done:
		if result.err != nil {
			return 0, result.err
		}
		if err := g.adapter.waitSeen(ctx, result.commit, g.ctx.Done()); err != nil {
			return 0, g.waitError(result.commit, err)
		}
		return g.adapter.appliedIndex(), nil
	case <-g.ctx.Done():
		return 0, g.closedError()
	case <-ctx.Done():
		return 0, g.newError(typesv1.Reason_REASON_NO_LEADER, true, "no majority confirmed the leader in time: %v", context.Cause(ctx))
	}
}

// WaitApplied waits until the machine on this node has applied the command at the
// index. The index must come from ReadIndex or Applied. The machine may never reach the
// index of an entry that is not a command.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	if err := g.adapter.waitApplied(ctx, index, g.ctx.Done()); err != nil {
		return g.waitError(index, err)
	}
	return nil
}

// waitError returns the error for an index that was not reached.
func (g *Group) waitError(index uint64, err error) *refusal.Error {
	switch {
	case errors.Is(err, errHalted):
		return g.haltedError(true)
	case g.ctx.Err() != nil:
		return g.closedError()
	default:
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "index %d was not applied in time, the last applied index is %d: %v", index, g.adapter.appliedIndex(), err)
	}
}

// ConfirmTerm answers a leader that asks whether this node's current term is exactly the
// given term. A replica that has halted or stopped answers no.
func (g *Group) ConfirmTerm(term uint64) (ok bool, current uint64) {
	current = g.raft.CurrentTerm()
	alive := g.adapter.haltCause() == nil && g.ctx.Err() == nil
	return alive && current == term, current
}

// readLoop runs confirm rounds, one after the other, while reads wait. All reads of a
// round arrived before the round begins.
func (g *Group) readLoop() {
	for {
		select {
		case <-g.readWake:
		case <-g.ctx.Done():
			return
		}
		g.mu.Lock()
		reads := g.reads
		g.reads = nil
		g.mu.Unlock()
		if len(reads) == 0 {
			continue
		}
		commit, err := g.confirmRound()
		for _, done := range reads {
			done <- readResult{commit: commit, err: err}
		}
	}
}

// confirmRound runs one round for all reads that arrived before it. It returns the
// commit index at the beginning of the round.
func (g *Group) confirmRound() (uint64, *refusal.Error) {
	term, ok := g.Leading()
	if !ok {
		if g.adapter.haltCause() != nil {
			return 0, g.haltedError(true)
		}
		return 0, g.notLeader()
	}
	commit := g.raft.CommitIndex()
	voters, _ := g.members()
	need := len(voters)/2 + 1
	var peers []string
	self := 0
	for _, voter := range voters {
		if voter == g.cfg.NodeID {
			self = 1
		} else {
			peers = append(peers, voter)
		}
	}
	confirmed := g.askPeers(peers, term, need-self)
	// This check is the answer of this node itself. Like the answers of the other voters,
	// it is given after the reads arrived.
	if _, still := g.Leading(); !still || g.raft.CurrentTerm() != term {
		return 0, g.notLeader()
	}
	if !confirmed {
		return 0, g.newError(typesv1.Reason_REASON_NO_LEADER, true, "no majority of the %d voters confirmed term %d", len(voters), term)
	}
	return commit, nil
}

// askPeers reports whether at least need of the peers confirm the term. It returns as
// soon as the result is certain, and after at most Timing.Confirm.
func (g *Group) askPeers(peers []string, term uint64, need int) bool {
	if need <= 0 {
		return true
	}
	if need > len(peers) || g.cfg.Confirmer == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.Timing.Confirm)
	defer cancel()
	answers := make(chan bool, len(peers))
	for _, peer := range peers {
		started := g.spawn(func() {
			yes, err := g.cfg.Confirmer.Confirm(ctx, peer, g.cfg.ID, term)
			if err != nil {
				g.cfg.Logger.Debug("a voter did not confirm that this node leads", "voter", peer, "term", term, "error", err)
			}
			answers <- yes && err == nil
		})
		if !started {
			return false
		}
	}
	for open := len(peers); need > 0; open-- {
		if need > open {
			return false
		}
		select {
		case yes := <-answers:
			if yes {
				need--
			}
		case <-ctx.Done():
			return false
		}
	}
	return true
}
