package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster/internal/clock"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/timers"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// newTimers returns the timers of a shard on this node. The caller may open the shard's group
// later, but must do so before the timers run.
func (r *replica) newTimers() *timers.Timers {
	cfg := timers.Config{
		Due: func(now time.Time, limit int) ([]fsm.Due, time.Time) {
			return r.machine.DueBehind(now, limit, r.node.catalog.machine.Horizon())
		},
		DueWithoutPrunes: func(now time.Time, limit int) ([]fsm.Due, time.Time) {
			return r.machine.DueWithoutPrunes(now, limit, r.node.catalog.machine.Horizon())
		},
		Now:     func() time.Time { return api.EntryTime(r.machine, r.group.Now()) },
		Propose: r.proposeDeadlines, Watermarks: r.node.catalog.lease,
		// By the time of a log that is ahead, deadlines would pass that have not.
		Reliable: func() bool { return r.node.clock.Reliable() && clock.LogAhead(r.machine.Time(), r.group.Now()) == 0 },
		Failed: func(err error) {
			r.log.Warn("could not record timeouts and prunes; the node will try again", "error", err)
		},
	}
	if hook := r.node.cfg.BeforeDeadlines; hook != nil {
		cfg.Before = func(due []fsm.Due) { hook(r.id, due) }
	}
	return timers.New(cfg)
}

// proposeDeadlines has timeouts, prunes and ends of holds applied, and reports whether one
// of them had an effect.
func (r *replica) proposeDeadlines(ctx context.Context, cmds []*statev1.Command) (effect bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.node.cfg.RouteBudget)
	defer cancel()
	applied, err := r.group.ProposeAll(ctx, cmds)
	for _, a := range applied {
		effect = effect || api.TookEffect(a.Result.Value)
	}
	return effect, err
}
