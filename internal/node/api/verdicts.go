package api

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/wire/callctx"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Verdicts has the callers that wait for the verdicts of the steps of one shard. The zero value is
// ready to use, and safe for concurrent use.
type Verdicts struct {
	// Stop, if set, ends every wait when it is closed. It must be set before the first wait.
	Stop <-chan struct{}

	mu sync.Mutex // guards waiting
	// waiting has, for each step, one channel per waiting caller. The channels are closed when the
	// step is judged.
	waiting map[machine.StepRef][]chan struct{}
}

// JudgeContext returns a context that bounds how long an answer waits for verdicts. The wait lasts
// at most for budget, and ends early enough for a pending answer to reach the caller before the
// deadline of ctx.
func JudgeContext(ctx context.Context, budget time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(budget, callctx.Share(ctx, 3, 4, budget)))
}

// Await waits until a step is judged, and returns the answer with the verdict. It returns the
// pending answer if ctx ends or Stop is closed first, or if the shard no longer keeps the step. It
// does not wait for a held step. answer reads the present answer from the shard.
func (v *Verdicts) Await(ctx context.Context, res *fsm.StepResult, answer func(machine.StepRef) (*fsm.StepResult, bool)) *fsm.StepResult {
	for res.Verdict == typesv1.Verdict_VERDICT_PENDING && res.Held == nil {
		judged := v.wait(res.Ref)
		// The step may have been judged before the channel existed.
		now, ok := answer(res.Ref)
		if ok {
			now.Duplicate, now.Index = res.Duplicate, res.Index
			res = now
		}
		if !ok || res.Verdict != typesv1.Verdict_VERDICT_PENDING {
			v.forget(res.Ref, judged)
			return res
		}
		select {
		case <-judged:
			continue
		case <-ctx.Done():
		case <-v.Stop:
		}
		v.forget(res.Ref, judged)
		return res
	}
	return res
}

// Applied wakes the callers that wait for the steps to which these results give a verdict. Call it
// after the shard has applied the commands of the results.
func (v *Verdicts) Applied(results []machine.Result) {
	for _, r := range results {
		switch res := r.Value.(type) {
		case *fsm.VerdictResult:
			if res.First {
				v.Judged(res.Ref)
			}
		case *fsm.ModeResult:
			for _, ref := range res.Settled {
				v.Judged(ref)
			}
		}
	}
}

// Judged wakes the callers that wait for a step. The shard's Answer must already have the verdict.
func (v *Verdicts) Judged(ref machine.StepRef) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, ch := range v.waiting[ref] {
		close(ch)
	}
	delete(v.waiting, ref)
}

// WakeAll makes every caller look at its step again, which the shard may have given away.
func (v *Verdicts) WakeAll() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, callers := range v.waiting {
		for _, ch := range callers {
			close(ch)
		}
	}
	clear(v.waiting)
}

func (v *Verdicts) wait(ref machine.StepRef) chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	ch := make(chan struct{})
	if v.waiting == nil {
		v.waiting = map[machine.StepRef][]chan struct{}{}
	}
	v.waiting[ref] = append(v.waiting[ref], ch)
	return ch
}

func (v *Verdicts) forget(ref machine.StepRef, ch chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	rest := slices.DeleteFunc(v.waiting[ref], func(c chan struct{}) bool { return c == ch })
	if len(rest) == 0 {
		delete(v.waiting, ref)
		return
	}
	v.waiting[ref] = rest
}
