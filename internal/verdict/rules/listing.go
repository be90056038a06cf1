package rules

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// This file tells an unchecked rule that today's reports have caused from one that the unknown past has caused, from feature.ListedOnce on.
// The list of deviations has an entry of the rule only for the first sort. So users can accept an adoption, and still hear of a renamed
// field.

// InstanceOrigin says how Spex has come to know an instance.
type InstanceOrigin struct {
	// Adopted is set if Spex has not seen the beginning of the instance, and HasMeta if it has some of its metadata all the same.
	Adopted, HasMeta bool
}

// ListOnce sets Finding.ListedAs in the unchecked findings of res, and records in the rule state under which entries the instance is
// listed. A rule that has had only findings with ListedAs is taken out of res.WasUnchecked if its new finding belongs to an entry that
// lacks the instance, so that this finding is reported.
func (s *Set) ListOnce(res *Result, origin InstanceOrigin) {
	state := res.State
	var unchecked, underRule, firstOfEntry uint64
	for _, f := range res.Findings {
		i := s.Index(f.Rule)
		if f.Kind != Unchecked || i < 0 {
			continue
		}
		r := s.rules[i]
		f.ListedAs = origin.entryFor(f)
		if slices.ContainsFunc(res.Suspicions, r.isSuspected) {
			f.ListedAs = ledger.AsPossible
		}
		switch {
		case f.ListedAs == "":
			underRule |= r.bit()
			firstOfEntry |= r.bit()
		case f.ListedAs == ledger.AsAdoption && !state.ListedAsAdoption:
			state.ListedAsAdoption = true
			firstOfEntry |= r.bit()
		case f.ListedAs == ledger.AsUnseen && !state.ListedAsUnseen:
			state.ListedAsUnseen = true
			firstOfEntry |= r.bit()
		}
		unchecked |= r.bit()
	}
	if unchecked == 0 {
		return
	}
	wasElsewhere := state.ListedElsewhere
	state.ListedElsewhere = (wasElsewhere | unchecked&^res.WasUnchecked) &^ underRule
	res.WasUnchecked &^= wasElsewhere & firstOfEntry
}

// Repeats reports whether the unchecked finding f is left out of the feed because the instance has had the reported finding earlier.
func Repeats(f, earlier *typesv1.Finding) bool {
	hasOwnCount := f.ListedAs == ledger.AsPossible || f.ListedAs == ledger.AsRestored
	return f.Rule == earlier.Rule && (earlier.ListedAs == "" || earlier.ListedAs == f.ListedAs || hasOwnCount)
}

// entryFor returns the Finding.ListedAs of an unchecked finding that is no possible deviation, or "" if a report is at fault.
func (o InstanceOrigin) entryFor(f *typesv1.Finding) string {
	earlierSteps := ledger.AsUnseen
	if o.Adopted {
		earlierSteps = ledger.AsAdoption
	}
	lacksMeta := f.Reason == missing && f.FieldSeq == 1
	switch {
	case f.Reason == MissingStep && f.Text == marks.Restore:
		return ledger.AsRestored
	case f.Reason == MissingStep:
		return ledger.AsUnseen
	case lacksMeta && o.Adopted && !o.HasMeta: // only the beginning would have told it
		return ledger.AsAdoption
	case f.Reason == unseen && f.Action == spec.Missed:
		return ""
	case f.Reason == unseen && f.Action == spec.Resync:
		return ledger.AsUnseen
	case f.Reason == unseen, f.Reason == ambiguous && f.Seq == 1:
		return earlierSteps
	case f.Reason != noTotals && f.Reason != previousUnknown:
		return ""
	}
	switch f.Text {
	case marks.Gap, marks.Mock:
		return ledger.AsUnseen
	case marks.Adoption, marks.Migration, marks.Rollout, marks.Rows, marks.Unseen:
		return earlierSteps
	}
	return ""
}
