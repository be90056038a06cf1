package shard

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/signal"
)

// ballots notices that a vote is split.
//
// Raft's timer may fire on one node while another node campaigns, or on two nodes at
// nearly the same time. Each of the two then votes for itself, and neither may get a
// majority. Raft alone ends a split vote after one to two election timeouts. checkLeader
// ends it at once.
type ballots struct {
	// refused is the last term in which a voter of the same term refused this node its
	// vote.
	refused atomic.Uint64
	// wake is set after each such refusal.
	wake signal.Wake
}

// split reports whether the vote of a term is split, as far as this node knows. If the other
// candidate has won, the voters know that. Nobody votes in term 0, that of a new replica.
func (b *ballots) split(term uint64) bool { return term > 0 && b.refused.Load() == term }

// ballotTransport shows the answers of voters to ballots.
type ballotTransport struct {
	raft.Transport
	raft.WithPreVote
	ballots *ballots
}

func (t ballotTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	err := t.Transport.RequestVote(id, addr, req, resp)
	// A voter that believes in a leader refuses too, but stays in an earlier term.
	if err == nil && !resp.Granted && resp.Term == req.Term {
		t.ballots.refused.Store(req.Term)
		t.ballots.wake.Set()
	}
	return err
}
