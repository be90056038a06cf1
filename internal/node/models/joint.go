package models

import (
	"context"
	"fmt"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// jointBatch bounds how many deviations are judged together before the catalog gets the
// result.
const jointBatch = 32

// Joint judges each deviation together with the earlier ones of all shards. Its fields are all that this needs.
type Joint struct {
	// Catalog has the models and their deviations.
	Catalog *catalog.Catalog
	// Checker returns the checker of the model of v; see api.Checker.
	Checker func(v catalog.SpecView) (*model.Checker, error)
	// Compute runs f, which may take seconds, and returns nil once it has ended. It may wait for a running computation
	// with the same key instead; see Judge.Compute.
	Compute func(ctx context.Context, key any, about machine.SpecKey, f func()) error
	// Record has the catalog apply commands in their order.
	Record func(ctx context.Context, cmds []*statev1.Command) error
}

// JudgeTogether judges the next deviations from one model, and reports whether there may
// be more of them.
func (c *Joint) JudgeTogether(ctx context.Context, m catalog.ModelStatus) (more bool, err error) {
	if m.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		return false, nil
	}
	task, ok := c.Catalog.JointTask(m.Key, jointBatch)
	if !ok {
		return false, nil
	}
	m.Version = task.ModelVersion
	checker, err := c.Checker(catalog.SpecView{Key: m.Key, Definition: task.Definition, Model: m})
	if err != nil {
		if refusal.ReasonOf(err) == typesv1.Reason_REASON_MODEL_CHANGED {
			return true, nil
		}
		return false, err
	}
	var judged []*typesv1.JointJudgement // owned by the computation until it has ended
	err = c.Compute(ctx, jointKey{m.Key, task.ModelVersion, task.PendingVersion}, m.Key, func() {
		judged = task.Judge(func() bool { return ctx.Err() != nil }, checker)
	})
	if err != nil {
		return false, err
	}
	if len(judged) == 0 {
		return false, fmt.Errorf("none of the next %d deviations from version %d of %q could be judged", len(task.Next), m.Key.Version, m.Key.Name)
	}
	failpoint.Hit("cluster/joint-before-propose")
	return true, c.Record(ctx, api.JudgeDeviations(m.Key, task, judged))
}

// jointKey is the key of a joint judgement among the computations of the judge.
type jointKey struct {
	spec           machine.SpecKey
	model, pending uint64
}
