// Package conformance says in one word whether a step was fine. Of decides whether it deviates. State machines store some of its
// results, so a change of it needs a feature level. Shown makes of such a result the word that users get.
package conformance

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The values of the field conformance.
const (
	// OK: the specification allows the step, or somebody has accepted it.
	OK = "ok"
	// Unchecked: no deviation is proved, but the step is a possible deviation, or was not fully checked. It is never stored.
	Unchecked = "unchecked"
	// New: the specification allows the step, and the sealed model did not have it.
	New = "new"
	// Pending: the step is held, or not judged yet.
	Pending = "pending"
	// Unclear: a learned model does not reach the state in which the step began.
	Unclear = "unclear"
	// Forbidden: the specification does not allow the step.
	Forbidden = "forbidden"
)

// Facts has what is known about the verdict on a step, from which Of derives its conformance.
type Facts struct {
	Verdict typesv1.Verdict
	// Reason and Grade are the reason and the grade, as package model names them, with which the step was judged. They are empty if the
	// judgement is no longer kept.
	Reason, Grade string
	// Specified is set if the specification has the transition with the same names.
	Specified bool
	// Proven is set if the step violates the specification together with others: with the earlier steps of its instance, or with other
	// deviations.
	Proven bool
}

// Of returns the conformance of a step. It is empty if the verdict is not known.
func Of(f Facts) string {
	switch {
	case f.Verdict == typesv1.Verdict_VERDICT_PENDING:
		return Pending
	case f.Proven, f.Reason == model.ReasonActionNotInSpec, f.Reason == model.ReasonRunViolation:
		return Forbidden
	case f.Verdict == typesv1.Verdict_VERDICT_UNSPECIFIED:
		return ""
	case f.Verdict == typesv1.Verdict_VERDICT_OK:
		return OK
	case f.Reason == model.ReasonUnreachableSource && !f.Specified:
		return Unclear
	case model.Allowed(f.Specified, f.Grade, f.Reason):
		return New
	case f.Verdict == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT && f.Reason != model.ReasonActionNotEnabled:
		return Unclear
	}
	return Forbidden
}

// Shown returns the conformance that users are told, given a result of Of. unchecked is set if something about the step or the instance
// could not be checked.
func Shown(c string, unchecked bool) string {
	if c == OK && unchecked {
		return Unchecked
	}
	return c
}

var bySeverity = [...]string{"", OK, Unchecked, New, Pending, Unclear, Forbidden}

// Severity orders conformances: the worse, the higher.
func Severity(c string) int { return slices.Index(bySeverity[:], c) }

// Worse returns the worse of two conformances.
func Worse(a, b string) string {
	if Severity(b) > Severity(a) {
		return b
	}
	return a
}
