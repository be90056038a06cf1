// Package deviationsum adds up counts of deviations in the same way within a shard, across shards, and in a restore.
package deviationsum

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxExamples bounds Consequences.Examples.
const maxExamples = 5

// Consequences returns the sum of two counts, either of which may be nil. It changes neither.
func Consequences(a, b *typesv1.Consequences) *typesv1.Consequences {
	if b == nil {
		return a
	}
	sum := &typesv1.Consequences{Count: a.GetCount() + b.GetCount(), Examples: slices.Clip(a.GetExamples())}
	for _, t := range b.GetExamples() {
		same := func(e *typesv1.Transition) bool {
			return e.GetFrom() == t.GetFrom() && e.GetAction() == t.GetAction() && e.GetTo() == t.GetTo()
		}
		if len(sum.Examples) < maxExamples && !slices.ContainsFunc(sum.Examples, same) {
			sum.Examples = append(sum.Examples, t)
		}
	}
	return sum
}

// Overflow returns the sum of two counts, either of which may be nil. It changes neither.
func Overflow(a, b *statev1.OverflowRecord) *statev1.OverflowRecord {
	if b == nil {
		return a
	}
	return &statev1.OverflowRecord{
		Steps: a.GetSteps() + b.GetSteps(), ForbiddenSteps: a.GetForbiddenSteps() + b.GetForbiddenSteps(),
		UnclearSteps: a.GetUnclearSteps() + b.GetUnclearSteps(), LastStoredTime: max(a.GetLastStoredTime(), b.GetLastStoredTime()),
	}
}
