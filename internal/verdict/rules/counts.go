package rules

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/deviationsum"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Count adds the finding f to c, the counts of its rule. now becomes the time of the last violation, or of the last unchecked step, unless
// f is withdrawn.
func Count(c *typesv1.RuleCounts, f *typesv1.Finding, now time.Time) {
	if f.ListedAs != "" && f.Withdrawn {
		c.ListedElsewhereWithdrawn++
	} else if f.ListedAs != "" {
		c.ListedElsewhere++
	}
	switch {
	case f.Withdrawn && f.Kind == Unchecked:
		c.Unchecked, c.UncheckedWithdrawn = deviationsum.Net(c.Unchecked, c.UncheckedWithdrawn+1)
	case f.Withdrawn:
		c.Withdrawn++
	case f.Kind == Unchecked:
		c.Unchecked, c.LastUncheckedTime = c.Unchecked+1, timestamppb.New(now)
	case f.Kind == Broken:
		c.Broken, c.LastViolationTime = c.Broken+1, timestamppb.New(now)
	default:
		c.Overdue, c.LastViolationTime = c.Overdue+1, timestamppb.New(now)
	}
}

// Sum returns a new message with the sum of one rule's counts from two shards. Either may be nil.
func Sum(a, b *typesv1.RuleCounts) *typesv1.RuleCounts {
	later := func(a, b *timestamppb.Timestamp) *timestamppb.Timestamp {
		if b.AsTime().After(a.AsTime()) {
			return b
		}
		return a
	}
	sum := &typesv1.RuleCounts{
		Passed: a.GetPassed() + b.GetPassed(), Broken: a.GetBroken() + b.GetBroken(), Overdue: a.GetOverdue() + b.GetOverdue(),
		Withdrawn: a.GetWithdrawn() + b.GetWithdrawn(), Unchecked: a.GetUnchecked() + b.GetUnchecked(),
		LastViolationTime: later(a.GetLastViolationTime(), b.GetLastViolationTime()), LastUncheckedTime: later(a.GetLastUncheckedTime(), b.GetLastUncheckedTime()),
		PassedWithdrawn: a.GetPassedWithdrawn() + b.GetPassedWithdrawn(), UncheckedWithdrawn: a.GetUncheckedWithdrawn() + b.GetUncheckedWithdrawn(),
		TowardLimit: a.GetTowardLimit() || b.GetTowardLimit(), AwayFromLimit: a.GetAwayFromLimit() || b.GetAwayFromLimit(),
		ListedElsewhere:          a.GetListedElsewhere() + b.GetListedElsewhere(),
		ListedElsewhereWithdrawn: a.GetListedElsewhereWithdrawn() + b.GetListedElsewhereWithdrawn(),
	}
	if a != nil && b != nil { // a copy of one shard's counts stays as it is
		sum.Passed, sum.PassedWithdrawn = deviationsum.Net(sum.Passed, sum.PassedWithdrawn)
		sum.Unchecked, sum.UncheckedWithdrawn = deviationsum.Net(sum.Unchecked, sum.UncheckedWithdrawn)
	}
	return sum
}

// UncheckedUnderRule returns how many of the unchecked findings that c counts belong to the rule's own entry in the list of deviations. c
// may be nil.
func UncheckedUnderRule(c *typesv1.RuleCounts) uint64 {
	elsewhere, _ := deviationsum.Net(c.GetListedElsewhere(), c.GetListedElsewhereWithdrawn())
	return c.GetUnchecked() - min(c.GetUnchecked(), elsewhere)
}

// SumAll adds two lists of counts, rule by rule, and returns a new list. Each list is indexed by the rules of one version of a
// specification, and may be short or nil.
func SumAll(a, b []*typesv1.RuleCounts) []*typesv1.RuleCounts {
	sum := make([]*typesv1.RuleCounts, max(len(a), len(b)))
	for _, list := range [][]*typesv1.RuleCounts{a, b} {
		for i, c := range list {
			sum[i] = Sum(sum[i], c)
		}
	}
	return sum
}
