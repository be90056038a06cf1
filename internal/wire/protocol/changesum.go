package protocol

import (
	"cmp"
	"slices"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file adds up the results of trials and migrations: of instances, of shards, and of pages. The sums are bounded, and take
// over parts of what is added.

const (
	maxGroups   = 100
	maxExamples = 3
)

// AddTrial adds a page to a sum, except for its token.
func AddTrial(sum, page *spexv1.TrySpecificationResponse) {
	sum.CurrentVersion, sum.ModelMode = cmp.Or(sum.CurrentVersion, page.CurrentVersion), cmp.Or(sum.ModelMode, page.ModelMode)
	sum.Instances += page.Instances
	sum.Steps += page.Steps
	sum.CutHistories += page.CutHistories
	sum.UndecidedSteps += page.UndecidedSteps
	sum.StrandedInstances += page.StrandedInstances
	sum.ExpiredInstances += page.ExpiredInstances
	sum.ExpiryExamined += page.ExpiryExamined
	sum.Truncated = sum.Truncated || page.Truncated
	sum.Failures = append(sum.Failures, page.Failures...)
	if sum.ChangedSteps == nil {
		sum.ChangedSteps = map[string]uint64{}
	}
	for kind, n := range page.ChangedSteps {
		sum.ChangedSteps[kind] += n
	}
	for _, c := range page.Changes {
		addChange(sum, c)
	}
}

func keyOf(c *spexv1.StepChange) [6]string {
	return [...]string{c.Kind, c.Rule, c.State, c.Transition.GetFrom(), c.Transition.GetAction(), c.Transition.GetTo()}
}

func addChange(sum *spexv1.TrySpecificationResponse, c *spexv1.StepChange) {
	key := keyOf(c)
	if i := slices.IndexFunc(sum.Changes, func(o *spexv1.StepChange) bool { return keyOf(o) == key }); i >= 0 {
		old := sum.Changes[i]
		old.Steps += c.Steps
		for _, e := range c.Examples {
			if len(old.Examples) < maxExamples && !slices.ContainsFunc(old.Examples, func(o *spexv1.ChangedStep) bool { return o.Instance == e.Instance }) {
				old.Examples = append(old.Examples, e)
			}
		}
	} else {
		sum.Changes = slices.Insert(sum.Changes, 0, c) // before its equals, so that it can grow in a full list
	}
	slices.SortStableFunc(sum.Changes, func(a, b *spexv1.StepChange) int { return cmp.Compare(b.Steps, a.Steps) })
	if len(sum.Changes) > maxGroups {
		sum.Changes, sum.Truncated = sum.Changes[:maxGroups], true
	}
}

// AddMigration adds a page to a sum, except for its token.
func AddMigration(sum, page *spexv1.MigrateInstancesResponse) {
	sum.SpecVersion = cmp.Or(sum.SpecVersion, page.SpecVersion)
	sum.Moved += page.Moved
	sum.Current += page.Current
	sum.Unchecked += page.Unchecked
	sum.Overdue += page.Overdue
	sum.Expired += page.Expired
	sum.PruneBlocked += page.PruneBlocked
	sum.Failures = append(sum.Failures, page.Failures...)
	for _, s := range page.Stayed {
		AddStayed(sum, s)
	}
}

// AddStayed adds instances that stayed to a sum.
func AddStayed(sum *spexv1.MigrateInstancesResponse, s *spexv1.StayedInstances) {
	same := func(o *spexv1.StayedInstances) bool { return o.Reason == s.Reason && o.State == s.State }
	if len(sum.Stayed) >= maxGroups && !slices.ContainsFunc(sum.Stayed, same) {
		s.State = ""
	}
	if i := slices.IndexFunc(sum.Stayed, same); i >= 0 {
		old := sum.Stayed[i]
		old.Instances += s.Instances
		old.Examples = append(old.Examples, s.Examples...)
		old.Examples = old.Examples[:min(len(old.Examples), maxExamples)]
	} else {
		sum.Stayed = append(sum.Stayed, s)
	}
	slices.SortStableFunc(sum.Stayed, func(a, b *spexv1.StayedInstances) int { return cmp.Compare(b.Instances, a.Instances) })
}
