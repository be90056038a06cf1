package triage

import (
	"slices"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Short-lived instances finish all the time. A line must not end with them while new instances take their place.

// whyGoesOn is the end of the remedy of a line whose cause goesOn.
const whyGoesOn = "This keeps happening, so the line does not end with its instances. You can mark it fixed once the cause is mended, or known."

// goesOn reports whether the cause of a line about instances has struck more than once, and nothing shows that it has stopped. A day of
// steps without a new case shows that, unless a rule is still unchecked in most of its evaluations.
func (f Findings) goesOn(b *spexv1.BlindSpot, checked []*spexv1.Checked) bool {
	cases, mostly := b.Count, false
	switch {
	case b.Kind == RuleUnchecked:
		cases = 0
		for _, r := range f.Specs[b.Spec].newest().Definition.GetRules() {
			if r.GetName() == b.Rule {
				counts := f.countsAsItStands(b.Spec, r)
				cases, mostly = counts.GetUnchecked(), 2*counts.GetUnchecked() > evaluations(counts)
			}
		}
	case b.Possible == nil && b.Kind != ImpossibleTime:
		return false
	}
	if cases < 2 || ofOneInstance(b) {
		return false
	}
	stopped := slices.ContainsFunc(checked, func(c *spexv1.Checked) bool {
		return c.Spec == b.Spec && nanos(c.LastStepTime)-nanos(b.LastTime) > int64(quiet)
	})
	return mostly || !stopped
}

// ofOneInstance reports whether the newest cases of a line have the same instance. A possible deviation counts instances anyway.
func ofOneInstance(b *spexv1.BlindSpot) bool {
	if len(b.Occurrences) == 0 || b.Possible != nil {
		return false
	}
	other := func(o *spexv1.Occurrence) bool { return o.Instance != b.Occurrences[0].Instance }
	return !slices.ContainsFunc(b.Occurrences, other)
}

// cureOf returns what stops the cause of a line about instances. For an unchecked rule, the explanation of its example says that.
func cureOf(b *spexv1.BlindSpot) string {
	if b.Kind == ImpossibleTime {
		return checkClocks
	}
	return b.Possible.GetRemedy()
}
