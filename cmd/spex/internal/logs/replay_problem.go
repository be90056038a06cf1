package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// problem describes why a case stopped: which event, and what the user can do.
func (c *caseRun) problem(ctx context.Context, err error) string {
	reused := errors.Is(err, client.ErrRequestIDReused)
	switch {
	case c.later:
		return fmt.Sprintf("instance %q (from line %d) goes on after an earlier replay: give --continue to add its new steps; if it is another instance, %s", c.ID, c.Events[0].Line, c.wayOut())
	case errors.Is(err, errDoesNotFit):
		return fmt.Sprintf("instance %q %v; %s", c.ID, err, c.wayOut())
	case !c.begun || c.recorded == len(c.Steps):
		if reused {
			return fmt.Sprintf("instance %q was replayed before with another initial state or other metadata%s; %s", c.ID, c.beginLine(), c.wayOut())
		}
		if errors.Is(err, client.ErrInstanceInUse) {
			return fmt.Sprintf("the identifier %q is in use by another instance%s; %s", c.ID, c.beginLine(), c.wayOut())
		}
		return fmt.Sprintf("instance %q stopped at its initialisation%s: %v", c.ID, c.beginLine(), err)
	}
	step := fmt.Sprintf("step %d (line %d)", c.Seq(c.recorded), c.EventOf(c.recorded).Line)
	difference := ""
	if reused || errors.Is(err, client.ErrSequenceMismatch) {
		difference = c.difference(ctx, reused)
	}
	switch {
	case reused:
		return fmt.Sprintf("instance %q was replayed before with another %s%s; %s", c.ID, step, difference, c.wayOut())
	case difference != "":
		return fmt.Sprintf("instance %q already has another %s%s; %s", c.ID, step, difference, c.wayOut())
	}
	return fmt.Sprintf("instance %q stopped at %s: %v", c.ID, step, err)
}

// beginLine names the line of the event that says how the case began, if there is one.
func (c *caseRun) beginLine() string {
	if c.Begin == nil {
		return ""
	}
	return fmt.Sprintf(" (line %d)", c.Begin.Line)
}

// wayOut tells how to replay a case that has changed.
func (c *caseRun) wayOut() string {
	return "use --prefix to replay the log as new instances, or delete this one with 'spex instance delete " + view.ShellWord(c.ID) + "'"
}

// difference compares the first event that was not recorded with the step that the instance has in its
// place. It returns "" if the instance has no such step, or if no one would read the answer. If reused is
// false, it also returns "" for the same step.
func (c *caseRun) difference(ctx context.Context, reused bool) string {
	if c.replayer.problems.full() {
		return ""
	}
	asked, step := c.request(c.recorded), c.recordedStep(ctx, c.Seq(c.recorded))
	action := cmp.Or(asked.GetAction(), step.GetAction())
	switch {
	case step == nil:
		return ""
	case step.GetAction() != action:
		return fmt.Sprintf(": the log has %q, the instance %q", action, step.GetAction())
	case asked.GetAction() == "" && step.GetState() != asked.GetToState():
		return fmt.Sprintf(": the log has the state %q, the instance %q", asked.GetToState(), step.GetState())
	case asked.GetToState() != "" && step.GetState() != asked.GetToState():
		return fmt.Sprintf(": %q leads to %q in the log, and to %q in the instance", action, asked.GetToState(), step.GetState())
	case !maps.Equal(step.GetData(), asked.GetData()):
		return fmt.Sprintf(": %q has the data {%s} in the log, and {%s} in the instance", action, view.ShowData(asked.GetData()), view.ShowData(step.GetData()))
	case reused:
		return fmt.Sprintf(": %q is the same, but --state or --actions-only was not", action)
	}
	return ""
}

// recordedStep reads a step of the instance. It returns nil if the instance has no such step, or no
// longer keeps it.
func (c *caseRun) recordedStep(ctx context.Context, seq uint64) *spexv1.Step {
	for step, err := range c.replayer.client.History(ctx, c.ID, client.PageSize(client.MaxPage)) {
		if err != nil || step.GetSeq() > seq {
			return nil
		}
		if step.GetSeq() == seq {
			return step
		}
	}
	return nil
}
