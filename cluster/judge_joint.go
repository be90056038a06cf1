package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/failpoint"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// jointBatch bounds how many deviations are judged together before the catalog gets the
// result.
const jointBatch = 32

// jointLoop judges every deviation together with the earlier deviations of all shards,
// while this node leads the catalog. The shards cannot do so, since each knows only its own
// deviations.
func (c *catalog) jointLoop(ctx context.Context) {
	// No change wakes the loop after a failure, so it also tries again at intervals.
	c.whileLeading(ctx, leaderWork{every: time.Second, onChange: true, lead: func(ctx context.Context, _ uint64) (more bool) {
		for _, m := range c.machine.Models() {
			again, err := c.judgeTogether(ctx, m)
			if err != nil && ctx.Err() == nil {
				c.node.log.Warn("could not judge deviations together; the node will try again", "spec", m.Key.Name, "error", err)
			}
			more = more || again && err == nil
		}
		return more
	}})
}

// judgeTogether judges the next deviations from one model, and reports whether there may
// be more of them.
func (c *catalog) judgeTogether(ctx context.Context, m fsm.ModelStatus) (more bool, err error) {
	if m.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		return false, nil
	}
	task, ok := c.machine.JointTask(m.Key, jointBatch)
	if !ok {
		return false, nil
	}
	m.Version = task.ModelVersion
	checker, err := api.Checker(c.node.judge.CacheAfter(c.machine.Restored()), c.machine, fsm.SpecView{Key: m.Key, Definition: task.Definition, Model: m})
	if err != nil {
		if fsm.ReasonOf(err) == typesv1.Reason_REASON_MODEL_CHANGED {
			return true, nil
		}
		return false, err
	}
	var judged []*typesv1.JointJudgement // owned by the computation until done is closed
	done := c.node.judge.StartComputation(jointKey{m.Key, task.ModelVersion, task.PendingVersion}, m.Key, func() {
		judged = api.JudgeTogether(task, func() bool { return ctx.Err() != nil }, checker)
	})
	select {
	case <-done:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	if len(judged) == 0 {
		return false, fmt.Errorf("none of the next %d deviations from version %d of %q could be judged", len(task.Next), m.Key.Version, m.Key.Name)
	}
	failpoint.Hit("cluster/joint-before-propose")
	ctx, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
	defer cancel()
	_, err = c.group.ProposeAll(ctx, api.JudgeDeviations(m.Key, task, judged))
	return true, err
}

// jointKey is the key of a joint judgement among the computations of the judge.
type jointKey struct {
	spec           fsm.SpecKey
	model, pending uint64
}
