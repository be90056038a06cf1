package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// leaderWork is a task of the catalog's leader, which whileLeading does in rounds.
type leaderWork struct {
	// every is the interval of the rounds.
	every time.Duration
	// onChange adds a round at the start, and one after each change of the agenda.
	onChange bool
	// everyNode begins each round, whether the node leads or not. It may be nil.
	everyNode func(context.Context)
	// lead is the round of the leader of a term. If it reports more, the next round follows at once.
	lead func(ctx context.Context, term uint64) (more bool)
}

// whileLeading does the rounds of a task until ctx ends. The node may lose the leadership during a round.
func (c *catalogReplica) whileLeading(ctx context.Context, work leaderWork) {
	ticker := time.NewTicker(work.every)
	defer ticker.Stop()
	var changed <-chan struct{}
	for atOnce := work.onChange; ; {
		if !atOnce {
			select {
			case <-changed:
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
		if work.onChange {
			changed = c.agenda.changes.Changed()
		}
		if work.everyNode != nil {
			work.everyNode(ctx)
		}
		term, leading := c.group.Leading()
		atOnce = leading && !c.isOutdated() && work.lead(ctx, term)
	}
}

// leadLoop does the work of the catalog's leader: it aborts seals whose deadline has
// passed, and withdraws acceptances that have expired. Every node also takes one snapshot
// of the catalog after the cluster was formed. With this snapshot, a node that restarts
// while the catalog has no quorum still knows which shard an instance belongs to.
func (c *catalogReplica) leadLoop(ctx context.Context) {
	pinned, tick := false, 0
	c.whileLeading(ctx, leaderWork{
		// The caller of a seal waits only a little longer than the seal's deadline, so the
		// leader must notice the deadline soon.
		every: 200 * time.Millisecond,
		everyNode: func(ctx context.Context) {
			if !pinned && tick%5 == 0 && c.machine.Cluster().ID != "" {
				if err := c.group.Snapshot(ctx); err != nil {
					c.node.log.Debug("could not take the first snapshot of the catalog yet; the node tries again", "error", err)
				} else {
					pinned = true
				}
			}
			tick++
		},
		lead: func(ctx context.Context, _ uint64) bool {
			c.endOverdue(ctx)
			return false
		},
	})
}

// endOverdue aborts overdue seals and withdraws expired acceptances, if this node
// leads the catalog and its clock can be trusted.
func (c *catalogReplica) endOverdue(ctx context.Context) {
	if _, leading := c.group.Leading(); !leading || !c.node.clock.Reliable() {
		return
	}
	for _, m := range c.agenda.models() {
		c.withdrawExpired(ctx, m)
		if m.Mode == typesv1.ModelMode_MODEL_MODE_SEALING && c.node.clock.Now().After(m.SealDeadline) {
			if err := c.abortSeal(ctx, m); err != nil {
				c.node.log.Warn("could not abort a seal whose deadline has passed; the node tries again", "spec", m.Key.Name, "error", err)
			}
		}
	}
}

// abortSeal returns a model to learning if it is still being sealed.
func (c *catalogReplica) abortSeal(ctx context.Context, m catalog.ModelStatus) error {
	c.node.log.Warn("the deadline of a seal has passed: the model returns to learning", "namespace", m.Key.Namespace, "spec", m.Key.Name, "version", m.Key.Version,
		"acknowledged_shards", len(m.Acknowledged))
	ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
	defer cancel()
	_, err := c.propose(ctx, &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: &statev1.ChangeModelMode{
		Spec: m.Key.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, IfModeRevision: m.ModeRevision,
	}}})
	return err
}

// withdrawExpired proposes to withdraw the acceptances of a model if one of them has
// expired by this node's clock. When the command is applied, the time of the log decides
// which acceptances have expired.
func (c *catalogReplica) withdrawExpired(ctx context.Context, m catalog.ModelStatus) {
	cmd := api.Withdraw(m, c.node.clock.Now())
	if cmd == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
	defer cancel()
	_, err := c.propose(ctx, cmd)
	if err != nil && ctx.Err() == nil {
		c.node.log.Warn("could not withdraw expired acceptances; the node tries again", "spec", m.Key.Name, "version", m.Key.Version, "error", err)
		return
	}
	if err == nil {
		c.node.log.Info("expired acceptances were withdrawn", "namespace", m.Key.Namespace, "spec", m.Key.Name, "version", m.Key.Version)
	}
}
