// Package deviationsum adds up counts of deviations in the same way within a shard, across shards, and in a restore.
package deviationsum

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxExamples bounds Consequences.Examples.
const maxExamples = 5

// Consequences adds up two counts of the steps that are forbidden only because an earlier step led to an unknown state, and merges their
// examples. Either may be nil. It changes neither.
func Consequences(a, b *typesv1.Consequences) *typesv1.Consequences {
	if b == nil {
		return a
	}
	sum := &typesv1.Consequences{Count: a.GetCount() + b.GetCount(), Examples: a.GetExamples()}
	for _, t := range b.GetExamples() {
		sum.Examples = WithExample(sum.Examples, model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()})
	}
	return sum
}

// WithExample returns examples with the transition t appended, unless they have it or already number maxExamples. It does not change its
// argument.
func WithExample(examples []*typesv1.Transition, t model.Transition) []*typesv1.Transition {
	same := func(e *typesv1.Transition) bool {
		return e.GetFrom() == t.From && e.GetAction() == t.Action && e.GetTo() == t.To
	}
	if len(examples) >= maxExamples || slices.ContainsFunc(examples, same) {
		return examples
	}
	return append(slices.Clip(examples), &typesv1.Transition{From: t.From, Action: t.Action, To: t.To})
}

// Overflow adds up two counts of the deviating steps that were beyond the limit of distinct deviations. Either may be nil. It changes
// neither.
func Overflow(a, b *statev1.OverflowRecord) *statev1.OverflowRecord {
	if b == nil {
		return a
	}
	return &statev1.OverflowRecord{
		Steps: a.GetSteps() + b.GetSteps(), ForbiddenSteps: a.GetForbiddenSteps() + b.GetForbiddenSteps(),
		UnclearSteps: a.GetUnclearSteps() + b.GetUnclearSteps(), LastStoredTime: max(a.GetLastStoredTime(), b.GetLastStoredTime()),
	}
}

// Less subtracts withdrawn consequences from c, and returns the rest, or nil if none are left. owed is the number of withdrawals beyond the
// count of c, whose consequences another shard has counted.
func Less(c *typesv1.Consequences, withdrawn uint64) (_ *typesv1.Consequences, owed uint64) {
	if withdrawn == 0 {
		return c, 0
	}
	left, owed := Net(c.GetCount(), withdrawn)
	if left == 0 {
		return nil, owed
	}
	return &typesv1.Consequences{Count: left, Examples: c.GetExamples()}, owed
}
