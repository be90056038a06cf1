package rules

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file tells an unchecked rule that today's reports have caused from one that the unknown past has caused, from feature.ListedOnce on.
// The list of deviations has an entry of the rule only for the first sort. So users can accept an adoption, and still hear of a renamed
// field.

// ListOnce sets Finding.ListedAs in the unchecked findings of res, and records in the rule state under which entries the instance is
// listed. A rule that has had only findings with ListedAs is taken out of res.WasUnchecked if its new finding belongs to an entry that
// lacks the instance, so that this finding is reported. adopted is set if Spex has not seen the beginning of the instance.
func (s *Set) ListOnce(res *Result, adopted bool) {
	state := res.State
	var unchecked, underRule, firstOfEntry, listedSeq uint64
	for _, f := range res.Findings {
		i := s.Index(f.Rule)
		if f.Kind != Unchecked || i < 0 {
			continue
		}
		r := s.rules[i]
		f.ListedAs = entryFor(f, adopted)
		wasUnderRule := res.WasUnchecked&^state.ListedElsewhere&r.bit() != 0
		if slices.ContainsFunc(res.Suspicions, r.isSuspected) {
			f.ListedAs = ledger.AsPossible
		} else if wasUnderRule && blamesStepUpTo(f, state.ListedSeq) {
			f.ListedAs = ledger.AsEarlier
		}
		switch {
		case f.ListedAs == "":
			underRule |= r.bit()
			listedSeq = max(listedSeq, f.Seq)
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
	state.ListedSeq = max(state.ListedSeq, listedSeq)
	res.WasUnchecked &^= wasElsewhere & firstOfEntry
}

// blamesStepUpTo reports whether a rule is unchecked only because a step up to seq, or the metadata, has lacked a value. A sum then stays
// unknown at each later step, which is no new case.
func blamesStepUpTo(f *typesv1.Finding, seq uint64) bool {
	lackedKey := f.Reason == noTotals && f.Text == marks.NoKey
	lackedValue := f.FieldSeq != 0 && f.FieldSeq <= seq && f.FieldSeq != f.Seq
	return lackedKey || lackedValue
}

// Repeats reports whether the unchecked finding f is left out of the feed because the instance has had the reported finding earlier.
func Repeats(f, earlier *typesv1.Finding) bool {
	hasOwnCount := f.ListedAs == ledger.AsPossible || f.ListedAs == ledger.AsRestored
	return f.Rule == earlier.Rule && (earlier.ListedAs == "" || earlier.ListedAs == f.ListedAs || hasOwnCount)
}

// entryFor returns the Finding.ListedAs of an unchecked finding that is no possible deviation, or "" if a report is at fault.
func entryFor(f *typesv1.Finding, adopted bool) string {
	earlierSteps := ledger.AsUnseen
	if adopted {
		earlierSteps = ledger.AsAdoption
	}
	switch {
	case f.Reason == MissingStep && f.Text == marks.Restore:
		return ledger.AsRestored
	case f.Reason == MissingStep:
		return ledger.AsUnseen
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
