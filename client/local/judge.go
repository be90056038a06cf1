package local

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
)

// maxComputing bounds how many judgements against one specification are computed
// concurrently: a specification with hard models must not take all processors.
const maxComputing = 2

// pendingKey names what a judgement depends on besides the model: the version of the pending deviations, and Case.Accepted.
type pendingKey struct {
	version  uint64
	accepted int
}

// judgeRest starts to judge the steps that awaited a verdict when the last process ended.
func (e *engine) judgeRest() {
	var after machine.StepRef
	for {
		cases := e.shard.Cases(after, 256)
		if len(cases) == 0 {
			return
		}
		for _, c := range cases {
			e.judgeSoon(c.Ref)
		}
		after = cases[len(cases)-1].Ref
	}
}

// judgeSoon starts to compute the verdict of a step, unless a computation for it is
// running.
func (e *engine) judgeSoon(ref machine.StepRef) {
	before := ref
	before.Seq--
	cases := e.shard.Cases(before, 1)
	if len(cases) == 0 || cases[0].Ref != ref {
		return // the step already has its verdict
	}
	c := cases[0]
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.judging[ref] || e.closed {
		return
	}
	e.judging[ref] = true
	turn := e.turns[c.Spec]
	if turn == nil {
		turn = make(chan struct{}, maxComputing)
		e.turns[c.Spec] = turn
	}
	e.tasks.Go(func() {
		select {
		case turn <- struct{}{}:
		case <-e.stop:
			return
		}
		j, err := e.compute(c)
		<-turn
		if err == nil {
			_, err = e.write(context.Background(), api.RecordVerdict(c, j))
		}
		e.mu.Lock()
		delete(e.judging, ref)
		closed := e.closed
		e.mu.Unlock()
		if err != nil && !closed {
			e.opts.Logger.Error("could not judge a step; its verdict stays pending", "spec", c.Spec.Name, "instance", c.Ref.ID, "seq", c.Ref.Seq, "error", err)
		}
	})
}

// compute judges the step of a case, against the versions of the specification, the model
// and the pending deviations that the case names. A specification that makes the checker
// panic must not take down the process.
func (e *engine) compute(c fsm.Case) (j model.Judgement, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("judging the step caused a panic: %v\n%s", p, debug.Stack())
		}
	}()
	key := api.ModelKey{Spec: c.Spec, Version: c.ModelVersion}
	return e.cache.Judge(key, pendingKey{c.PendingVersion, c.Accepted}, c.Transition, func() (model.Versions, error) { return api.Evidence(e.shard, c) })
}

// awaitVerdict returns the answer about a step once the step is judged, or the pending
// answer at the end of the judge's budget.
func (e *engine) awaitVerdict(ctx context.Context, res *fsm.StepResult) *fsm.StepResult {
	ctx, cancel := api.JudgeContext(ctx, e.opts.JudgeBudget)
	defer cancel()
	return e.verdicts.Await(ctx, res, e.shard.Answer)
}
