package cluster

import (
	"context"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// retireEvery is how often the catalog's leader looks for old versions of
	// specifications to retire.
	retireEvery = time.Second
	// retireBatch bounds how many versions one round begins to retire.
	retireBatch = 100
)

// retireLoop begins to retire the oldest versions of a specification that has more versions
// than the cluster is set to keep. It does so while this node leads the catalog.
func (c *catalog) retireLoop(ctx context.Context) {
	c.whileLeading(ctx, leaderWork{every: retireEvery, lead: func(ctx context.Context, _ uint64) bool {
		if err := c.retireOldVersions(ctx); err != nil && ctx.Err() == nil {
			c.node.log.Warn("could not retire old versions of specifications; the node will try again", "error", err)
		}
		return false
	}})
}

func (c *catalog) retireOldVersions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
	defer cancel()
	for _, key := range c.machine.Retirable(retireBatch) {
		res, err := c.propose(ctx, &statev1.Command{Principal: "spex/retire", Kind: &statev1.Command_RetireSpecification{
			RetireSpecification: &statev1.RetireSpecification{Spec: key.Proto()},
		}})
		if err != nil {
			return err
		}
		if res.Changed {
			c.node.log.Info("the cluster begins to retire an old version of a specification", "namespace", key.Namespace, "spec", key.Name, "version", key.Version)
		}
	}
	return nil
}
