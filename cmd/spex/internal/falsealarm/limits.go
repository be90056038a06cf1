package falsealarm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A time limit that was too short is raised, and not dropped: it still finds the instances that are stuck for good.

// endsWait reports whether a later step ends the wait that began with another.
type endsWait func(began, later *spexv1.Step) bool

// raiseDeadline raises the limit of the rule at a position.
func (e *Editor) raiseDeadline(ctx context.Context, d *spexv1.DeviationInfo, i int, comment string) error {
	rule := e.Draft.Spec.Rules[i]
	old, err := spec.ParseDuration(rule.Within)
	if err != nil && e.Within == nil {
		return fmt.Errorf("its limit is the expression %q: change that by hand, or add --within with a duration or none", rule.Within)
	}
	limit, err := e.newLimit(ctx, d, old, meets(rule))
	switch {
	case err != nil:
		return err
	case limit == 0:
		return e.Draft.DropRule(i, comment)
	case limit == old:
		return nil
	}
	return e.Draft.SetWithin(i, limit, comment)
}

func meets(rule spec.Rule) endsWait {
	return func(began, later *spexv1.Step) bool {
		otherKey := slices.ContainsFunc(rule.Per, func(field string) bool { return began.GetData()[field] != later.GetData()[field] })
		return slices.Contains(rule.Expect, later.GetAction()) && !otherKey
	}
}

// limitOf returns the present time limit that a deviation is about, or 0, and what ends its wait. isFixed is false for a deviation
// without such a limit, or with one that is calculated.
func (e *Editor) limitOf(d *spexv1.DeviationInfo) (limit time.Duration, ends endsWait, isFixed bool) {
	if d.GetKind() == triage.Timeout {
		state := d.GetInstanceState()
		limit, renewed := e.Draft.Timeout(state)
		table := lookup.New(e.Draft.Spec.Proto())
		return limit, func(_, later *spexv1.Step) bool {
			return later.GetState() != state || renewed && !table.MakesNoProgress(model.Transition(transitionOfStep(later)))
		}, true
	}
	i := ruleIndex(e.Draft.Spec, d.GetRule())
	if d.GetKind() != triage.RuleOverdue || i < 0 {
		return 0, nil, false
	}
	limit, err := spec.ParseDuration(e.Draft.Spec.Rules[i].Within)
	return limit, meets(e.Draft.Spec.Rules[i]), err == nil
}

func (e *Editor) raiseTimeout(ctx context.Context, d *spexv1.DeviationInfo, comment string) error {
	old, ends, _ := e.limitOf(d)
	if old == 0 {
		return nil
	}
	limit, err := e.newLimit(ctx, d, old, ends)
	if err != nil || limit == old {
		return err
	}
	return e.Draft.SetTimeout(d.GetInstanceState(), limit, comment)
}

// newLimit returns Within, or else twice the longest wait. A limit stays if it was raised above all waits already.
func (e *Editor) newLimit(ctx context.Context, d *spexv1.DeviationInfo, old time.Duration, ends endsWait) (time.Duration, error) {
	if e.Within != nil {
		return *e.Within, nil
	}
	ids := instancesOf(d)
	for in, err := range e.Client.List(ctx, client.ListFilter{Spec: d.GetSpec(), Where: d.GetWhere(), Limit: maxHistories}) {
		if err != nil {
			return 0, err
		}
		ids = append(ids, in.GetId())
	}
	var longest time.Duration
	err := e.readHistories(ctx, ids, func(history []*spexv1.Step) { longest = max(longest, longestWait(d, history, ends, e.Now)) })
	if err != nil {
		return 0, err
	}
	allGone := longest == 0 && d.GetState() != triage.Fixed
	missed := longest > old || allGone || d.GetSpecVersion() == e.Version
	if !missed {
		return old, nil
	}
	return amend.LimitFor(max(longest, old)), nil
}

// longestWait returns the longest of the waits in a history that a deviation is about. A wait that has not ended counts until now.
func longestWait(d *spexv1.DeviationInfo, history []*spexv1.Step, ends endsWait, now time.Time) (longest time.Duration) {
	for i, step := range history {
		since, overdue := overdueSince(d, history[:i+1], ends)
		if !overdue {
			continue
		}
		until := now
		rest := history[i+1:]
		if at := slices.IndexFunc(rest, func(later *spexv1.Step) bool { return ends(step, later) }); at >= 0 {
			until = happened(rest[at])
		}
		longest = max(longest, until.Sub(since))
	}
	return longest
}

// overdueSince returns when the wait began, if the last of some steps has missed the limit of a deviation.
func overdueSince(d *spexv1.DeviationInfo, steps []*spexv1.Step, ends endsWait) (since time.Time, overdue bool) {
	i := len(steps) - 1
	step := steps[i]
	kind := typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	if d.GetKind() == triage.Timeout {
		kind = typesv1.ReportKind_REPORT_KIND_TIMEOUT
		if step.GetState() != d.GetInstanceState() {
			return since, false
		}
	}
	for _, f := range step.GetFindings() {
		if f.GetKind() == kind && f.GetRule() == d.GetRule() && !f.GetWithdrawn() {
			return f.GetDeadline().AsTime().Add(-f.GetWithin().AsDuration()), true // after an adoption, that is before the step
		}
	}
	if d.GetKind() != triage.Timeout || !step.GetTimedOut() {
		return since, false
	}
	for i > 0 && steps[i].GetFromState() == step.GetState() && !ends(step, steps[i]) { // such a step did not restart the time
		i--
	}
	return happened(steps[i]), true
}

func happened(s *spexv1.Step) time.Time { return cmp.Or(s.GetEventTime(), s.GetTime()).AsTime() }
