package shard

import (
	"context"
	"time"
)

// LeadFirst makes this node campaign in a group that was just seeded, as soon as a majority of the voters has opened it.
// That is much sooner than the group would look for a leader by itself. It does nothing once an election has begun.
func (g *Group) LeadFirst(ctx context.Context) error {
	if g.cfg.Failover == nil {
		return nil
	}
	for pause := time.Millisecond; g.noLeaderSeen() && g.raft.CurrentTerm() == bootstrapTerm; pause = min(2*pause, g.cfg.Timing.Refused/16) {
		voters, _ := g.members()
		ask, cancel := context.WithTimeout(ctx, g.cfg.Timing.Refused/4) // a voter may be silent
		ready := 1 + len(g.agreeingVoters(ask, voters, "", bootstrapTerm))
		cancel()
		if 2*ready > len(voters) {
			return g.campaign(ctx, bootstrapTerm)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
