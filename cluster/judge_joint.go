package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/models"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// jointLoop judges every deviation together with the earlier deviations of all shards,
// while this node leads the catalog. The shards cannot do so, since each knows only its own
// deviations.
func (c *catalogReplica) jointLoop(ctx context.Context) {
	var done uint64 // the revision of the agenda at which nothing was left to judge
	// No change wakes the loop after a failure, so it also tries again at intervals.
	c.whileLeading(ctx, leaderWork{every: time.Second, onChange: true, lead: func(ctx context.Context, _ uint64) (more bool) {
		revision := c.agenda.revision()
		if revision == done {
			return false
		}
		done = revision
		for _, m := range c.agenda.models() {
			again, err := c.joint().JudgeTogether(ctx, m)
			if err != nil && ctx.Err() == nil {
				c.node.log.Warn("could not judge deviations together; the node will try again", "spec", m.Key.Name, "error", err)
			}
			if again || err != nil {
				done = 0
			}
			more = more || again && err == nil
		}
		return more
	}})
}

// joint describes this node to the code that judges deviations together.
func (c *catalogReplica) joint() *models.Joint {
	return &models.Joint{
		Catalog: c.machine, Compute: c.node.judge.Compute,
		Checker: func(v catalog.SpecView) (*model.Checker, error) { return c.node.judge.Checker(c.machine, v) },
		Record: func(ctx context.Context, cmds []*statev1.Command) error {
			ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
			defer cancel()
			_, err := c.group.ProposeAll(ctx, cmds)
			return err
		},
	}
}
