package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/internal/node/models"
)

// retireEvery is how often the catalog's leader looks for old versions of
// specifications to retire.
const retireEvery = time.Second

// retireLoop begins to retire the oldest versions of a specification that has more versions
// than the cluster is set to keep. It does so while this node leads the catalog.
func (c *catalogReplica) retireLoop(ctx context.Context) {
	var done uint64 // the revision of the agenda before the last round that succeeded
	c.whileLeading(ctx, leaderWork{every: retireEvery, lead: func(ctx context.Context, _ uint64) bool {
		revision := c.agenda.revision()
		if revision == done {
			return false
		}
		if err := c.retireOldVersions(ctx); err == nil {
			done = revision
		} else if ctx.Err() == nil {
			c.node.log.Warn("could not retire old versions of specifications; the node will try again", "error", err)
		}
		return false
	}})
}

func (c *catalogReplica) retireOldVersions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
	defer cancel()
	begun, err := models.RetireOldVersions(ctx, c.machine, c.propose)
	for _, key := range begun {
		c.node.log.Info("the cluster begins to retire an old version of a specification", "namespace", key.Namespace, "spec", key.Name, "version", key.Version)
	}
	return err
}
