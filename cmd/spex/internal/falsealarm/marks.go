package falsealarm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/lookup"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// One deviation has right and wrong instances. An acceptance must not excuse those that somebody has marked as wrong, and must not
// close the deviation over those that nobody has looked at.

// maxAffected bounds the instances of a deviation whose steps are read.
const maxAffected = 1000

// isMarked reports whether somebody has said that the findings of a deviation so far are faults.
func isMarked(d *spexv1.DeviationInfo) bool {
	t := d.GetTriage()
	return t.GetByVersion() == 0 && (t.GetState() == triage.Fixed || d.GetState() == triage.Known)
}

// affected returns the ids of the instances that a deviation had when it was marked, and of the others, each the newest first.
func (a *Acceptance) affected(ctx context.Context, d *spexv1.DeviationInfo) (marked, others []string, err error) {
	req := &spexv1.ListAffectedRequest{Id: d.GetId(), PageSize: maxAffected}
	for {
		page, err := a.Client.ListAffected(ctx, req)
		if err != nil {
			return nil, nil, err
		}
		for _, in := range page.GetInstances() {
			if isMarked(d) && !in.GetTime().AsTime().After(d.GetTriage().GetTime().AsTime()) {
				marked = append(marked, in.GetId())
			} else {
				others = append(others, in.GetId())
			}
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			return marked, others, nil
		}
	}
}

// excuses reports whether the present files allow what an instance has contributed to a deviation. A wait that goes on is not excused.
func (a *Acceptance) excuses(ctx context.Context, s *openSpec, d *spexv1.DeviationInfo, r run) (bool, error) {
	if d.GetKind() == triage.Step {
		return amend.Allows(lookup.New(s.Draft.Spec.Proto()), TransitionOf(d.GetTransition())), nil
	}
	if limit, ends, isFixed := s.limitOf(d); isFixed {
		const forever = 100 * 365 * 24 * time.Hour
		wait := longestWait(d, r.steps, ends, s.Now.Add(forever))
		return limit == 0 || wait > 0 && wait <= limit, nil
	}
	mapped, _, err := a.asMapped(ctx, a.Mapping, s.Draft.Spec, r)
	if err != nil {
		return false, err
	}
	b, err := breachOf(s.Draft.Spec, s.versions, d.GetRule(), mapped, everyStep)
	isShown := len(r.offences(d.GetRule())) > 0 // the history may have lost the step
	return isShown && len(b.places) == 0, err
}

// findGuilty sets the field guilty of a specification that is not changed yet.
func (a *Acceptance) findGuilty(ctx context.Context, s *openSpec) error {
	s.guilty = map[string][]run{}
	for _, d := range s.deviations {
		if !isMarked(d) || d.GetKind() == triage.Lost || d.GetKind() == triage.Unlisted {
			continue
		}
		runs := []run{{}} // a transition is the same for all
		if d.GetKind() != triage.Step {
			ids, _, err := a.affected(ctx, d)
			if err != nil {
				return err
			}
			if runs, err = a.runsOf(ctx, ids); err != nil {
				return err
			}
		}
		for _, r := range runs {
			isExcused, err := a.excuses(ctx, s, d, r)
			if err != nil {
				return err
			}
			if !isExcused {
				s.guilty[d.GetId()] = append(s.guilty[d.GetId()], r)
			}
		}
	}
	return nil
}

// runsOf reads the first maxAffected of some instances, but for those that are gone.
func (a *Acceptance) runsOf(ctx context.Context, ids []string) (runs []run, err error) {
	for _, id := range ids[:min(len(ids), maxAffected)] {
		r, err := a.run(ctx, id)
		if err != nil {
			return nil, err
		}
		if r.Instance != nil {
			runs = append(runs, r)
		}
	}
	return runs, nil
}

// checkMarked refuses changes that would excuse a deviation which is marked known or fixed.
func (a *Acceptance) checkMarked(ctx context.Context, id string) error {
	for _, s := range a.specs {
		for _, d := range s.deviations {
			for _, r := range s.guilty[d.GetId()] {
				isExcused, err := a.excuses(ctx, s, d, r)
				if err != nil {
					return err
				}
				if !isExcused {
					continue
				}
				what := fmt.Sprintf("%s (%s)", d.GetId(), triage.Caption(d))
				if r.Instance != nil {
					what += " for " + r.GetId()
				}
				return cli.AnswerNo("accepting %s would also excuse %s, which is marked %s, so nothing is changed: if that was no fault either, "+
					"run 'spex deviations mark open %s' first", id, what, d.GetTriage().GetState(), d.GetId())
			}
		}
	}
	return nil
}

// Remaining returns the instances of an accepted deviation that the changes do not excuse, and that no mark covers.
func (a *Acceptance) Remaining(ctx context.Context, d *spexv1.DeviationInfo) (ids []string, err error) {
	s, err := a.open(ctx, d.GetSpec())
	if err != nil || d.GetKind() == triage.Step {
		return nil, err
	}
	_, others, err := a.affected(ctx, d)
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(others, func(id string) bool { return slices.Contains(a.members, id) })
	runs, err := a.runsOf(ctx, others)
	if err != nil {
		return nil, err
	}
	for _, r := range runs {
		isExcused, err := a.excuses(ctx, s, d, r)
		if err != nil {
			return nil, err
		}
		if !isExcused {
			ids = append(ids, r.GetId())
		}
	}
	return append(ids, others[min(len(others), maxAffected):]...), nil
}
