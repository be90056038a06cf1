package logs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/logcheck"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	// errDoesNotFit means that a case can neither repeat nor continue the steps of its instance.
	errDoesNotFit = errors.New("does not go on after the steps of its instance")
	// errGoesOn means that a case needs --continue.
	errGoesOn = errors.New("the instance goes on after an earlier replay")
)

// stored reads the instance of a case and its history. The history is empty if there is no such instance of the specification.
func (c *caseRun) stored(ctx context.Context) (in *client.Instance, history logcheck.History, err error) {
	for token := ""; ; {
		page, err := c.replayer.client.HistoryPage(ctx, c.ID, token, client.PageSize(client.MaxPage))
		switch {
		case errors.Is(err, client.ErrInstanceNotFound), err == nil && page.GetInstance().GetSpec() != c.replayer.spec:
			return nil, nil, nil
		case err != nil:
			return nil, nil, err
		case len(history) > 0 && len(page.GetSteps()) > 0 && page.GetSteps()[0].GetSeq() != history.Last().GetSeq()+1:
			history = nil // new steps have pushed out those in between
		}
		if history, token = append(history, page.GetSteps()...), page.GetNextPageToken(); token == "" {
			return page.GetInstance(), history, nil
		}
	}
}

// resume lets the run go on after the last step of its instance, if there is one. The steps that the case repeats count as they were judged.
func (c *caseRun) resume(ctx context.Context) error {
	in, history, err := c.stored(ctx)
	if err != nil || len(history) == 0 {
		return err
	}
	last := history.Last()
	plan, ok := c.replayer.reading.Continue(c.Case, c.gaps, history)
	if !ok {
		return fmt.Errorf("%w: %s", errDoesNotFit, c.replayer.reading.Misfit(c.Case, history, cli.ShowTime))
	}
	if rival := c.replayer.reading.StoredWithOtherTimes(&plan, history); rival != nil {
		return fmt.Errorf("%w: the step in line %d is stored with the time of the column %q: give %s (or --meta %[3]q, if the step is new)",
			errDoesNotFit, c.Events[0].Line, rival.Column, rival.TimeOption)
	}
	misfit := c.replayer.reading.FitsOnlyBeforeLast(&plan, history)
	if misfit != nil {
		return fmt.Errorf("%w: line %d fits only before the stored step %q, which has the same time", errDoesNotFit, misfit.Line, last.GetAction())
	}
	c.Plan, c.incarnation, c.state = plan, in.GetIncarnation(), in.GetState()
	c.begun, c.existed = true, true
	for ; c.recorded < len(c.Steps) && c.Seq(c.recorded) <= last.GetSeq(); c.recorded++ {
		if c.Counts(c.recorded) {
			c.tally.count(history.At(c.Seq(c.recorded)), c.request(c.recorded))
			c.tally.repeated++
		}
	}
	return nil
}

// beginAnew begins the instance of a run that does not continue one. Request ids say nothing about times, so the first events of a
// later export could pass for the steps of an earlier one. beginAnew refuses such a case before it stores what follows them.
func (c *caseRun) beginAnew(ctx context.Context) error {
	known, err := c.begin(ctx)
	c.existed = known
	inUse := errors.Is(err, client.ErrInstanceInUse)
	mayDiffer := c.Start.Adopted || c.Start.Created || inUse
	needsHistory := len(c.Events) > 0 && (!c.Events[0].Time.IsZero() || mayDiffer)
	if known && needsHistory {
		in, history, readErr := c.stored(ctx)
		if readErr != nil {
			return readErr
		}
		if len(history) > 0 {
			plan, ok := c.replayer.reading.Continue(c.Case, c.gaps, history)
			if c.later = ok && plan.After > 1; c.later && (c.Start.Adopted || len(c.Steps) == 0 || c.Seq(len(c.Steps)-1) > history.Last().GetSeq()) {
				return errGoesOn
			}
			mayHaveBegunOtherwise := c.Start.Adopted || c.Start.Created && plan.After == 1
			if ok && mayHaveBegunOtherwise {
				c.Plan = plan
			}
			// Earlier releases adopted some cases in their old state that now begin there.
			wasAdopted := in.GetAdopted() && plan.After == 1 && history.At(1) != nil && history.At(1).GetState() == c.Events[0].From
			if ok && inUse && wasAdopted {
				c.Plan, c.incarnation, c.state, err = plan, in.GetIncarnation(), in.GetState(), nil
			}
			c.retimed = history.HasOtherTimes(&c.Plan)
		}
	}
	c.begun = err == nil
	return err
}

// hasToEnd reports whether the cluster must hear of the end of a case: to let deadlines pass, or to keep the repeated rows after its last
// step for a later export. row says what may be missing there, and may be nil.
func (r *replayer) hasToEnd(row *typesv1.ExportRow) bool {
	hasDeadlines := r.clock.wanted && !r.clock.end.IsZero()
	return hasDeadlines || r.continues && row.GetRepeated() != nil
}

// expire lets the deadlines before the end of the log pass, for an instance that gets no step. It does nothing unless the instance is
// in the state, and next is the number of its next step. row says what may be missing until then, and may be nil.
func (r *replayer) expire(ctx context.Context, id, state string, next uint64, row *typesv1.ExportRow) error {
	if !r.hasToEnd(row) {
		return nil
	}
	req := &spexv1.TransitionRequest{Id: id, ToState: state, ExpectedSeq: next, ExportRow: row}
	if r.clock.wanted {
		req.QuietUntil = timestampOf(r.clock.end)
	}
	_, err := r.send(ctx, req)
	if failed(err) && !errors.Is(err, client.ErrSequenceMismatch) && !errors.Is(err, client.ErrInstanceNotFound) {
		return err
	}
	return nil
}

// expireOthers lets the deadlines pass of the cases that earlier exports have begun, and that this one lacks: nothing has happened to
// them. Their findings count for this replay.
func (r *replayer) expireOthers(ctx context.Context, prefix string) error {
	if !r.clock.wanted || r.clock.end.IsZero() {
		return nil
	}
	feed := func(ctx context.Context, queue chan<- *client.Instance) error {
		for in, err := range r.client.List(ctx, client.ListFilter{Spec: r.spec}) {
			if err != nil && ctx.Err() == nil {
				return fmt.Errorf("look for the deadlines of earlier instances: %w", err)
			}
			if !r.played[in.GetId()] && strings.HasPrefix(in.GetId(), prefix) && r.mayBeDue(in) {
				queue <- in
			}
		}
		return nil
	}
	return spread(ctx, r.concurrency, feed, func(ctx context.Context, in *client.Instance) error {
		if err := r.expire(ctx, in.GetId(), in.GetState(), in.GetSeq()+1, nil); err != nil {
			return err
		}
		return r.readFindings(ctx, in.GetId())
	})
}

// mayBeDue reports whether an instance may have an open deadline before the end of the log. It shows its transition timeout by the
// clock of the cluster.
func (r *replayer) mayBeDue(in *client.Instance) bool {
	if in.GetDeadline() != nil && !in.GetTimedOut() && (r.definition.GetTransitionTimeout() != nil || in.GetDeadline().AsTime().Before(r.clock.end)) {
		return true
	}
	return slices.ContainsFunc(in.GetExpected(), func(e *spexv1.Expectation) bool {
		return !e.GetOverdue() && e.GetDeadline().AsTime().Before(r.clock.end)
	})
}
