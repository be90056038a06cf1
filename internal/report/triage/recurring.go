package triage

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/rules"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Some blind spots end when their instances finish. But short-lived instances finish all the time, so a blind spot must not end while new
// instances keep running into the same cause.

// keepsHappening reports whether the cause of an unchecked rule, an unknown past, an impossible time or a possible deviation has struck more
// than one instance, and nothing shows that it has stopped. A day of steps without a new case shows that, unless a rule is still unchecked
// in most of its evaluations.
func (f ListInput) keepsHappening(b *spexv1.BlindSpot, checked []*spexv1.Checked) bool {
	cases, mostly := b.Count, false
	switch {
	case b.Kind == RuleUnchecked:
		cases = 0
		for _, r := range f.Specs[b.Spec].newest().Definition.GetRules() {
			if r.GetName() == b.Rule {
				counts := f.countsOfUnchangedRule(b.Spec, r)
				cases = rules.UncheckedUnderRule(counts)
				mostly = 2*cases > evaluations(counts)
			}
		}
	case b.Kind == Adoption, b.Kind == Unseen:
		cases = f.unknownPastOf(b.Kind, b.Spec).cases()
	case b.Possible == nil && b.Kind != ImpossibleTime:
		return false
	}
	if cases < 2 || ofOneInstance(b) {
		return false
	}
	stopped := slices.ContainsFunc(checked, func(c *spexv1.Checked) bool {
		return c.Spec == b.Spec && nanos(c.LastStepTime)-nanos(b.LastTime) > int64(maxQuietTime)
	})
	return mostly || !stopped
}

// ofOneInstance reports whether all listed occurrences of a blind spot belong to one instance. It is false for a possible deviation, which
// counts each instance only once anyway.
func ofOneInstance(b *spexv1.BlindSpot) bool {
	if len(b.Occurrences) == 0 || b.Possible != nil {
		return false
	}
	other := func(o *spexv1.Occurrence) bool { return o.Instance != b.Occurrences[0].Instance }
	return !slices.ContainsFunc(b.Occurrences, other)
}
