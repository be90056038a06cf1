package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// When a watch of timeouts ends, the manager waits for timeoutsPause before it opens a new one. The
// pause doubles with each failure in a row, up to timeoutsPauseMax.
const (
	timeoutsPause    = time.Second
	timeoutsPauseMax = time.Minute
)

// timeoutWatch passes the timeouts, overdue rules and withdrawals of a namespace to a handler.
type timeoutWatch struct {
	handler Handler
	watch   func(context.Context, WatchOptions) iter.Seq2[Report, error]
	logger  *slog.Logger
	// cursor is where the next watch continues; empty before the first answer.
	cursor string
}

// run watches until ctx ends or the manager is closed, whatever fails meanwhile.
func (w *timeoutWatch) run(ctx context.Context) {
	for pause := timeoutsPause; ; pause = min(2*pause, timeoutsPauseMax) {
		before := w.cursor
		err := w.once(ctx)
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return
		}
		if w.cursor != before {
			pause = timeoutsPause
		} else if errors.Is(err, ErrInvalidArgument) {
			w.cursor = "" // the cursor comes from another cluster
		}
		w.logger.Info("the watch of timeouts has ended; the manager will open a new one", "wait", pause, "error", err)
		_ = signal.Sleep(ctx, pause)
	}
}

// once runs one watch and returns the error that ended it.
func (w *timeoutWatch) once(ctx context.Context) (last error) {
	opts := WatchOptions{
		Kinds: []typesv1.ReportKind{ReportTimeout, ReportRuleOverdue, ReportWithdrawn}, Cursor: w.cursor,
		OnProgress: func(p WatchProgress) {
			if p.Reports == 0 {
				w.cursor = p.Cursor
			}
		},
	}
	for r, err := range w.watch(ctx, opts) {
		var gap *GapError
		switch {
		case errors.As(err, &gap):
			w.logger.Warn("the retention dropped reports of timeouts before the handler received them", "error", err)
		case err != nil:
			last = err
		default:
			w.callHandler(ctx, r.Report)
			w.cursor = r.Cursor
		}
	}
	return last
}

// callHandler passes a report to the handler as an Event. It ignores what the handler returns:
// the instance has not changed, so there is nothing to decide.
func (w *timeoutWatch) callHandler(ctx context.Context, r *spexv1.Report) {
	resp := &spexv1.StepResponse{
		Namespace: r.GetNamespace(), Id: r.GetInstance(), Incarnation: r.GetIncarnation(), Seq: r.GetSeq(),
		FromState: r.GetTransition().GetFrom(), Action: r.GetTransition().GetAction(), State: r.GetState(),
		Judgement: &typesv1.Judgement{
			Reason:      reasonTransitionTimeout,
			Explanation: fmt.Sprintf("state %q had to be left by %s, and no step has come", r.GetState(), r.GetDeadline().AsTime().Format(time.RFC3339)),
		},
		Rejected: r.GetRejected(), Spec: r.GetSpec(), SpecVersion: r.GetSpecVersion(), Shard: r.GetShard(),
	}
	if f := r.GetFinding(); f != nil {
		resp.Findings, resp.Judgement.Explanation = []*Finding{f}, f.GetExplanation()
	}
	resp.Explanation = resp.Judgement.Explanation
	operation := "Timeout"
	switch r.GetKind() {
	case ReportRuleOverdue:
		operation, resp.Judgement.Reason = "Overdue", reasonRuleOverdue
	case ReportWithdrawn:
		operation, resp.Judgement = "Withdrawn", nil
	}
	e := &Event{Operation: operation, Async: true, Spec: r.GetSpec(), ID: r.GetInstance(), State: r.GetState(), Response: resp}
	if r.GetFinding().GetRevised() {
		resp.State = cmp.Or(r.GetTransition().GetTo(), resp.State)
		e.Action, e.State, resp.Rejected = resp.Action, resp.State, false
	}
	e.Err = rejection(resp)
	_ = w.handler(ctx, e)
}
