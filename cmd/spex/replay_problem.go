package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"unicode"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// problem describes why a case stopped: which event, and what the user can do.
func (c *caseRun) problem(ctx context.Context, err error) string {
	reused := errors.Is(err, client.ErrRequestIDReused)
	if errors.As(err, new(*initError)) {
		if reused {
			return fmt.Sprintf("case %q was replayed before with another initial state or other metadata%s; %s", c.ID, c.beginLine(), c.wayOut())
		}
		hint := ""
		if errors.Is(err, client.ErrInstanceInUse) {
			hint = "; use --prefix to give the instances of this log other ids"
		}
		return fmt.Sprintf("case %q stopped at its initialisation%s: %v%s", c.ID, c.beginLine(), err, hint)
	}
	event := fmt.Sprintf("event %d (line %d)", c.recorded+1, c.Events[c.recorded].Line)
	difference := ""
	if reused || errors.Is(err, client.ErrSequenceMismatch) {
		difference = c.difference(ctx, reused)
	}
	switch {
	case reused:
		return fmt.Sprintf("case %q was replayed before with another %s%s; %s", c.ID, event, difference, c.wayOut())
	case difference != "":
		return fmt.Sprintf("case %q already has another %s%s; %s", c.ID, event, difference, c.wayOut())
	}
	return fmt.Sprintf("case %q stopped at %s: %v", c.ID, event, err)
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
	id := c.ID
	if strings.ContainsFunc(id, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:", r)
	}) {
		id = strconv.Quote(id) // for the shell
	}
	return "use --prefix to replay the log as new instances, or delete this one with 'spex instance delete " + id + "'"
}

// difference compares the first event that was not recorded with the step that the instance has in its
// place. It returns "" if the instance has no such step, or if no one would read the answer. If reused is
// false, it also returns "" for the same step.
func (c *caseRun) difference(ctx context.Context, reused bool) string {
	if c.replayer.problems.full() {
		return ""
	}
	event, step := c.Events[c.recorded], c.recordedStep(ctx, sequence(c.recorded))
	switch {
	case step == nil:
		return ""
	case step.GetAction() != event.Activity:
		return fmt.Sprintf(": the log has %q, the instance %q", event.Activity, step.GetAction())
	case !c.replayer.actionsOnly && step.GetState() != event.State:
		return fmt.Sprintf(": %q leads to %q in the log, and to %q in the instance", event.Activity, event.State, step.GetState())
	case !maps.Equal(step.GetData(), event.Data.Map()):
		return fmt.Sprintf(": %q has the data {%s} in the log, and {%s} in the instance", event.Activity, showData(event.Data.Map()), showData(step.GetData()))
	case reused:
		return fmt.Sprintf(": %q is the same, but --state or --actions-only was not", event.Activity)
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
