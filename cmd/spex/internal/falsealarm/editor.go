package falsealarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Editor changes a draft so that it allows deviations. It only reads from the cluster. It is for one goroutine.
type Editor struct {
	Client *client.Client
	Draft  *amend.Draft
	// Version is the version that the draft began as, and Now the cluster's time.
	Version uint64
	Now     time.Time
	// Within replaces time limits; 0 means none. If it is nil, the waits of the instances decide.
	Within *time.Duration
	// Widen is that of amend.Add.
	Widen bool

	// Added has the transitions that the draft got, and Implied what it allows besides them.
	Added, Implied []spec.Transition
}

// Accept changes the draft for a deviation whose Advice has no obstacle, unless the draft allows the deviation already. After an
// error, the draft must not be used.
func (e *Editor) Accept(ctx context.Context, d *spexv1.DeviationInfo, comment string) error {
	rule := ruleIndex(e.Draft.Spec, d.GetRule())
	switch kind := d.GetKind(); {
	case kind == triage.Step:
		return e.allowStep(ctx, d, comment)
	case kind == triage.Timeout:
		return e.raiseTimeout(ctx, d, comment)
	case rule < 0:
		return nil
	case kind == triage.RuleOverdue:
		return e.raiseDeadline(ctx, d, rule, comment)
	}
	return e.dropConditions(ctx, d, rule, comment)
}

// allowStep allows a step, and those that are listed under it since they began in the unknown state that it led to.
func (e *Editor) allowStep(ctx context.Context, d *spexv1.DeviationInfo, comment string) error {
	first, followers, err := e.stepsOf(ctx, d)
	if err != nil {
		return err
	}
	table := lookup.New(e.Draft.Spec.Proto())
	stays := lookup.Stays(e.Draft.Spec.Proto())
	bringsRows := func(t spec.Transition) bool { return t.From == t.To && rowsteps.FitsAnywhere(stays, t.Action) }
	var steps []amend.Addition
	if !amend.Allows(table, first) {
		steps = append(steps, amend.Addition{Transition: first, Comment: comment})
	}
	for _, t := range followers {
		// In an unknown state, a step that names no state leaves the instance where it is.
		lacksTarget := t.From == t.To && table.HasAction(t.Action) && !table.OnlyStays(t.Action)
		switch {
		case amend.Allows(table, t), bringsRows(t):
		case lacksTarget:
			e.leaveOut(t, "it does not tell where its action leads")
		default:
			steps = append(steps, amend.Addition{Transition: t, Comment: comment})
		}
	}
	// Parts are independent, so a transition of one holds whatever the states of the others.
	allowed, err := e.Draft.Allow(steps, e.Widen || len(e.Draft.Spec.Parts) > 0)
	if err != nil {
		return err
	}
	if why := allowed.Omitted[first]; why != "" {
		return errors.New(why)
	}
	for _, step := range steps {
		if why := allowed.Omitted[step.Transition]; why != "" {
			e.leaveOut(step.Transition, why)
		} else {
			e.Added = append(e.Added, allowed.Written[step.Transition])
		}
	}
	e.Implied = append(e.Implied, slices.DeleteFunc(allowed.Implied, bringsRows)...)
	return nil
}

func (e *Editor) leaveOut(t spec.Transition, why string) {
	e.Draft.Warnings = append(e.Draft.Warnings, fmt.Sprintf("the later step %s stays forbidden: %s", t, why))
}

// stepsOf returns the step of a deviation, and the forbidden steps that it has led to. The deviation names only a few of them, and
// has one id for instances that began in a state and for those that were only found there. So the histories are read too.
func (e *Editor) stepsOf(ctx context.Context, d *spexv1.DeviationInfo) (first spec.Transition, followers []spec.Transition, err error) {
	first = TransitionOf(d.GetTransition())
	onlyFound := d.GetReason() == model.ReasonUnknownTarget
	for _, t := range d.GetConsequences().GetExamples() {
		followers = append(followers, TransitionOf(t))
	}
	err = e.readHistories(ctx, instancesOf(d), func(history []*spexv1.Step) {
		for _, step := range history {
			t := transitionOfStep(step)
			if t == first && step.GetKind() != typesv1.StepKind_STEP_KIND_ADOPTED {
				onlyFound = false
			}
			if TransitionOf(step.GetOrigin().GetTransition()) == first && !slices.Contains(followers, t) {
				followers = append(followers, t)
			}
		}
	})
	if onlyFound {
		first.Action = spec.Resync
	}
	return first, followers, err
}

// maxHistories bounds the newest instances of a deviation whose histories are read, and also those that a search adds.
const maxHistories = 100

// instancesOf returns the first instance of a deviation, and the newest ones.
func instancesOf(d *spexv1.DeviationInfo) []string {
	ids := []string{d.GetFirstInstance()}
	for _, o := range d.GetOccurrences() {
		ids = append(ids, o.GetInstance())
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// readHistories calls use with the steps of each instance, in the order in which they happened. An instance that is gone has none.
func (e *Editor) readHistories(ctx context.Context, ids []string, use func([]*spexv1.Step)) error {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		r, err := readRun(ctx, e.Client, id)
		if err != nil {
			return err
		}
		use(r.steps)
	}
	return nil
}

// TransitionOf converts a message.
func TransitionOf(t *typesv1.Transition) spec.Transition {
	return spec.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func transitionOfStep(s *spexv1.Step) spec.Transition {
	return spec.Transition{From: s.GetFromState(), Action: s.GetAction(), To: s.GetState()}
}
