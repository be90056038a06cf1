package shard

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Leader returns the node that leads the group, as far as this node knows. The answer
// may be outdated at any moment.
func (g *Group) Leader() (id string, known bool) {
	if g.adapter.haltCause() != nil {
		return "", false
	}
	_, leader := g.raft.LeaderWithID()
	return string(leader), leader != ""
}

// Leading reports whether this node leads, and in which term. It reports true only after
// this node has applied the command Lead of the term. By then it has also applied every
// command that was acknowledged in earlier terms. Another node may have been elected
// without this node's knowledge, so a linearizable read must also ask the voters.
func (g *Group) Leading() (term uint64, ok bool) {
	term = g.leadTerm.Load()
	if term == 0 || !g.raftLeads() || g.adapter.haltCause() != nil || g.ctx.Err() != nil {
		return 0, false
	}
	// Raft's term never falls, and Raft leads only in its current term. Raft led when it
	// was checked above. If its current term still equals term, Raft led in that term.
	if g.raft.CurrentTerm() != term {
		return 0, false
	}
	return term, true
}

// raftLeads reports whether Raft leads, even if this node has not applied its command
// Lead yet.
func (g *Group) raftLeads() bool { return g.raft.State() == raft.Leader }

// LeaderState returns the present state, as OnLeader reports it.
func (g *Group) LeaderState() LeaderState {
	leader, _ := g.Leader()
	s := LeaderState{Leader: leader, Term: g.raft.CurrentTerm()}
	if term, ok := g.Leading(); ok {
		s = LeaderState{Leader: g.cfg.NodeID, Term: term, Leading: true}
	}
	return s
}

// Changes returns a channel that is closed at the next change of leadership, and
// sometimes without one. The caller should call Changes before it reads the state, so
// that it misses no change.
func (g *Group) Changes() <-chan struct{} {
	return g.changed.Changed()
}

// announce wakes the callers that wait for Changes.
func (g *Group) announce() {
	g.changed.Fire()
}

// awaitLeading waits while this node is Raft's leader but has not applied its command
// Lead. It returns the term, or the reason why this node does not lead.
func (g *Group) awaitLeading(ctx context.Context) (uint64, *refusal.Error) {
	for {
		changed := g.Changes()
		if g.adapter.haltCause() != nil {
			return 0, g.haltedError(true)
		}
		if g.ctx.Err() != nil {
			return 0, g.closedError()
		}
		if term, ok := g.Leading(); ok {
			return term, nil
		}
		if !g.raftLeads() {
			return 0, g.notLeader()
		}
		select {
		case <-changed:
		case <-g.adapter.halted:
		case <-g.ctx.Done():
		case <-ctx.Done():
			return 0, g.newError(typesv1.Reason_REASON_NO_LEADER, true, "the new leader was not ready in time: %v", context.Cause(ctx))
		}
	}
}

// leaderLoop follows Raft's leadership. Raft's notices only wake it. It then reads the
// current state and acts on that, so a lost or late notice does no harm.
func (g *Group) leaderLoop() {
	notices := make(chan raft.Observation, 1)
	observer := raft.NewObserver(notices, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	g.raft.RegisterObserver(observer)
	defer g.raft.DeregisterObserver(observer)

	var last LeaderState
	tell := func(state LeaderState) {
		if state != last && g.cfg.OnLeader != nil {
			g.cfg.OnLeader(state)
		}
		last = state
	}
	// Report that this node no longer leads, also when the group closes, because the
	// owner must then stop its work as leader.
	defer func() {
		tell(LeaderState{Term: last.Term})
		g.announce()
	}()
	for {
		g.announce()
		tell(g.LeaderState())
		var retry <-chan time.Time
		if g.needsLead() {
			err := g.proposeLead()
			if err == nil {
				continue
			}
			g.cfg.Logger.Warn("this node was elected, but could not commit its first entry; it tries again as long as it leads", "error", err)
			retry = time.After(g.cfg.Timing.Heartbeat)
		}
		select {
		case <-notices:
		case <-g.raft.LeaderCh():
		case <-retry:
		case <-g.raised:
		case <-g.ctx.Done():
			return
		}
	}
}

// needsLead reports whether this node leads a term for which it has not applied the
// command Lead, or must apply it again at a higher feature level.
func (g *Group) needsLead() bool {
	again := g.adapter.state != nil && g.leadLevel < g.featureLevel.Load()
	return g.raftLeads() && (again || g.leadTerm.Load() != g.raft.CurrentTerm()) && g.adapter.haltCause() == nil
}

// proposeLead commits and applies the command Lead for the present term.
func (g *Group) proposeLead() error {
	if g.cfg.BeforeLead != nil {
		g.cfg.BeforeLead(g.ctx)
	}
	term, level := g.raft.CurrentTerm(), g.featureLevel.Load()
	lead := &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: term, NodeId: g.cfg.NodeID}}}
	index, err := g.proposeInTerm(term, lead)
	if err != nil {
		return fmt.Errorf("the command Lead: %w", err)
	}
	if g.cfg.BeforeServing != nil {
		err = g.cfg.BeforeServing(g.ctx, g, func(cmd *statev1.Command) error {
			_, err := g.proposeInTerm(term, cmd)
			return err
		})
	}
	if err != nil {
		return err
	}
	g.leadTerm.Store(term)
	g.leadLevel = level
	g.cfg.Logger.Debug("this node leads the group", "term", term, "index", index)
	return nil
}

// proposeInTerm commits and applies a command past the queue, which waits until the leader serves.
func (g *Group) proposeInTerm(term uint64, cmd *statev1.Command) (index uint64, err error) {
	if g.ctx.Err() != nil {
		return 0, g.closedError()
	}
	data, err := proto.Marshal(cmd)
	if err != nil {
		return 0, fmt.Errorf("encode: %w", err)
	}
	index, resp, failed := g.proposeEntry([][]byte{data})
	switch {
	case failed != nil:
		return 0, failed
	case resp.term != term:
		return 0, fmt.Errorf("it is for term %d, and was written in term %d", term, resp.term)
	case len(resp.results) != 1:
		return 0, fmt.Errorf("the machine returned %d results, but must return one", len(resp.results))
	case resp.results[0].Err != nil:
		return 0, fmt.Errorf("the machine refused it: %w", resp.results[0].Err)
	}
	return index, nil
}
