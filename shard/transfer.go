package shard

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/failpoint"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// heirLag is the greatest number of entries that a voter may lack and still be given the
// leadership. The voter receives these entries before it takes over, and the group writes
// nothing until then.
const heirLag = 256

// TransferLeadership hands leadership to another voter. The parameter to is the id of
// that voter; if it is empty, any voter that is up to date may get the leadership.
// Commands wait during the transfer; if it succeeds, they are answered with NOT_LEADER.
// Raft abandons the transfer after an election timeout, and the group keeps its leader.
//
// With Failover, TransferLeadership first asks the voters. If none of them answers that
// it could take over, TransferLeadership fails with PLACEMENT_CHANGED, and nothing
// happens. Without this check, commands could wait in vain, and a second transfer to a
// node that accepts no entries may never end (hashicorp/raft#696).
func (g *Group) TransferLeadership(ctx context.Context, to string) error {
	if !g.raftLeads() {
		return g.notLeader()
	}
	heirs, err := g.heirs(ctx, to)
	if err != nil {
		return err
	}
	return g.transfer(ctx, heirs[0])
}

// transfer makes Raft hand leadership to another voter. The parameter to is the id of
// that voter; if it is empty, Raft chooses the voter.
func (g *Group) transfer(ctx context.Context, to string) error {
	g.Flush() // or later steps would reach the new leader first
	// Raft refuses entries during a transfer, and may lose entries that are not
	// committed by then. So transfer waits for the batch in flight, and the next batch
	// waits for the transfer.
	select {
	case g.inFlight <- struct{}{}:
		defer func() { <-g.inFlight }()
	case <-g.ctx.Done():
		return g.closedError()
	case <-ctx.Done():
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "leadership was not transferred: a batch is in flight: %v", context.Cause(ctx))
	}
	err := g.requestRaft(ctx, func() (asked raft.Future) {
		if to == "" {
			asked = g.raft.LeadershipTransfer()
		} else {
			asked = g.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))
		}
		failpoint.Hit("shard/transfer-asked")
		return asked
	})
	if err != nil {
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, false, "leadership was not transferred: %v", err)
	}
	return nil
}

// HandOver hands leadership to another voter that answers and has nearly the whole log.
// So the group has a new leader before its followers notice that the old one is gone.
// HandOver does nothing on a node that does not lead or is the only voter. It fails when
// no other voter could take over before ctx ends. With Failover it fails without an
// attempt if no voter answers that it could take over.
func (g *Group) HandOver(ctx context.Context) error {
	voters, _ := g.members()
	if !g.raftLeads() || g.adapter.haltCause() != nil || len(voters) < 2 {
		return nil
	}
	heirs, err := g.heirs(ctx, "")
	if err != nil && !g.raftLeads() {
		return nil // this node was deposed meanwhile
	}
	for _, heir := range heirs {
		if err = g.transfer(ctx, heir); err == nil || !g.raftLeads() {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
	}
	return fmt.Errorf("hand over the leadership of group %d: %w", g.cfg.ID, err)
}

// heirs returns the voters that could take over the leadership: each answers that it can
// lead, keeps up, and lacks at most heirLag entries. If the parameter to is not empty, heirs asks
// only the voter with this id. The order of the heirs differs between groups, so that
// several groups do not all choose one node. heirs returns at least one voter or an
// error.
//
// Without Failover, heirs cannot ask the voters, and returns a list with the parameter to
// as its only element. If this id is empty, Raft then chooses a voter by the log alone,
// so it may choose a voter that hangs, has halted or has no vote.
func (g *Group) heirs(ctx context.Context, to string) ([]string, error) {
	if g.cfg.Failover == nil {
		return []string{to}, nil
	}
	candidates := []string{to}
	if to == "" {
		candidates, _ = g.members()
	}
	ask, cancel := context.WithTimeout(ctx, g.cfg.Timing.Heartbeat/2)
	defer cancel()
	_, last := g.lastEntry()
	var heirs []string
	term := g.raft.CurrentTerm()
	for voter, answer := range g.askVoters(ask, candidates, g.cfg.NodeID, term) {
		if answer.LastIndex > 0 && answer.LastIndex+heirLag >= last && len(g.laggards.list(term, []string{voter})) == 0 {
			heirs = append(heirs, voter)
		}
	}
	if len(heirs) == 0 {
		return nil, g.newError(typesv1.Reason_REASON_PLACEMENT_CHANGED, true,
			"leadership was not transferred: none of %v could take over, because a voter must answer, keep up and lack at most %d entries", candidates, heirLag)
	}
	order := slices.Sorted(slices.Values(candidates))
	slices.SortFunc(heirs, func(a, b string) int { return cmp.Compare(g.rank(order, a), g.rank(order, b)) })
	return heirs, nil
}
