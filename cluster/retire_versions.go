package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm"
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

// dropRetired drops the versions that are being retired and that nothing on the shard
// refers to, and reports them to the catalog.
func (r *replica) dropRetired(ctx context.Context, models []fsm.ModelStatus) error {
	var cmds []*statev1.Command
	for _, m := range models {
		if m.Retiring && r.machine.Droppable(m.Key) {
			cmds = append(cmds, &statev1.Command{Principal: "spex/retire", Kind: &statev1.Command_DropSpecification{
				DropSpecification: &statev1.DropSpecification{Spec: m.Key.Proto()},
			}})
		}
	}
	if len(cmds) > 0 {
		if err := r.propose(ctx, cmds[:min(len(cmds), syncBatch)]); err != nil {
			return err
		}
	}
	report := &statev1.ReportShard{Shard: r.id}
	for _, m := range models {
		if st, _ := r.machine.Spec(m.Key); m.Retiring && st.Dropped && !m.DroppedByShard(r.id) && len(report.Dropped) < syncBatch {
			report.Dropped = append(report.Dropped, m.Key.Proto())
		}
	}
	if len(report.Dropped) == 0 {
		return nil
	}
	return r.reportToCatalog(ctx, report)
}
