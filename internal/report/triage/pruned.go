package triage

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A step that comes after its instance was pruned adopts the instance again, without its totals. That instance is soon pruned too,
// but the cause stays. Spex keeps nothing of a pruned instance for long, so it can only tell that pruning may be the cause.

// pruningLoss counts the instances for which a rule was unchecked because their totals may have been lost to pruning. retention is the
// prune_timeout. It is the zero value if pruning cannot be the cause.
type pruningLoss struct {
	instances uint64
	retention time.Duration
}

func (l pruningLoss) recurs() bool { return l.instances > 1 }

// pruningLossOf returns for how many instances pruning may be the cause of a blind spot: of one of the kind Adoption or RuleUnchecked, or of
// a possible deviation after an adoption. Of the first two, it counts only the versions in which the rule is the same as in the newest one.
func (f ListInput) pruningLossOf(b *spexv1.BlindSpot) pruningLoss {
	s := f.Specs[b.Spec]
	if b.Possible.GetReason() == missingstep.Adoption {
		return s.pruningLoss(b.Kind, b.Count, nanos(b.Example.GetTime()))
	} else if b.Kind != RuleUnchecked && b.Kind != Adoption {
		return pruningLoss{}
	}
	past := unknownPast{instances: map[string]uint64{}}
	var last int64
	for _, part := range f.partsOf(b.Kind, b.Spec) {
		same := b.Kind == Adoption || part.Rule == b.Rule
		lacksTotals := part.Reason == typesv1.UncheckedReason_UNCHECKED_REASON_NO_TOTALS.String()
		if same && lacksTotals && s.keepsRule(part.SpecVersion, part.Rule) {
			past.instances[part.Rule] += part.Count
			last = max(last, nanos(part.Example.GetTime()))
		}
	}
	return s.pruningLoss(b.Kind, past.cases(), last)
}

// pruningLoss returns the loss for the instances of a blind spot of a kind, if a version may have pruned them before the time of the last
// case, in Unix nanoseconds.
func (s Spec) pruningLoss(kind string, instances uint64, last int64) pruningLoss {
	for _, v := range s.Versions {
		retention := v.Definition.GetPruneTimeout().AsDuration()
		mayHavePruned := retention > 0 && v.Applied.Add(retention).Before(time.Unix(0, last))
		mayExplain := kind == RuleUnchecked || v.allowsStepsAfterPruning()
		if instances > 0 && mayHavePruned && mayExplain {
			return pruningLoss{instances, retention}
		}
	}
	return pruningLoss{}
}

// allowsStepsAfterPruning reports whether the version may prune an instance that can still take a correct step.
func (v *Version) allowsStepsAfterPruning() bool {
	return v.Definition.GetPrunableStates().GetKind() != typesv1.PrunableStates_KIND_TERMINAL || len(lookup.Stays(v.Definition)) > 0
}

// keepsRule reports whether the rule with a name is the same in the newest version as in the given version.
func (s Spec) keepsRule(version uint64, name string) bool {
	kept := func(r *typesv1.Rule) bool { return r.GetName() == name && HasRule(s.newest().Definition, r) }
	return slices.ContainsFunc(s.Versions, func(v *Version) bool {
		return v.Number == version && slices.ContainsFunc(v.Definition.GetRules(), kept)
	})
}

// explain adds to the text of a blind spot that pruning may be its cause, if so. If that has happened more than once, it also replaces the
// remedy, so call it after identify.
func (l pruningLoss) explain(b *spexv1.BlindSpot) {
	if l.instances > 0 {
		b.Text += fmt.Sprintf(" Steps may have come after their instances were pruned, by a prune_timeout of %s.", spec.FormatDuration(l.retention))
	}
	if l.recurs() && b.Possible == nil {
		specialGuide(b.Kind, prunedTotals).describe(b)
	}
}
