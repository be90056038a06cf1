package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const judgeBatch = 256

// judgeLoop records the verdicts of the steps that await one, while this node
// leads the shard.
func (r *replica) judgeLoop(ctx context.Context) {
	// Nothing wakes the loop after a failed proposal, so it also looks for cases at
	// intervals.
	check := time.NewTimer(signal.UntilNext(time.Second))
	defer check.Stop()
	for {
		select {
		case <-r.judgeWake:
		case <-check.C:
			check.Reset(signal.UntilNext(time.Second))
		case <-ctx.Done():
			return
		}
		if err := r.judgeAll(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("could not record verdicts; the node will try again", "error", err)
		}
	}
}

// judgeAll records the verdicts that are known or quick to compute. The computation of any
// other verdict wakes the loop when it has ended.
func (r *replica) judgeAll(ctx context.Context) error {
	var after machine.StepRef
	for ctx.Err() == nil {
		cases := r.machine.Cases(after, judgeBatch)
		if len(cases) == 0 {
			return nil
		}
		after = cases[len(cases)-1].Ref
		var cmds []*statev1.Command
		for _, c := range cases {
			cmd, err := r.node.judge.Judge(r.id, r.machine, c, r.judgeWake)
			if err != nil {
				r.log.Error("could not judge a step; the node will try again", "spec", c.Spec.Name, "instance", c.Ref.ID, "seq", c.Ref.Seq, "error", err)
			}
			if cmd != nil && err == nil {
				cmds = append(cmds, cmd)
			}
		}
		if len(cmds) == 0 {
			continue
		}
		failpoint.Hit("cluster/verdict-before-propose")
		if err := r.propose(ctx, cmds); err != nil {
			return err
		}
		if failpoint.BreaksEnabled && failpoint.IsBroken(failpoint.VerdictTwice) {
			judgeTwice(ctx, r, cmds)
		}
	}
	return nil
}
