package triage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Gates says which halves of the gate are on: that for deviations, and that for what was not checked.
type Gates struct{ Deviation, Unchecked bool }

// WholeGate returns the gate with both halves on.
func WholeGate() Gates { return Gates{Deviation: true, Unchecked: true} }

// Scope adapts Decide to its caller, such as a test run or a drill: which deviations are the caller's, and what else it demands or
// tolerates. The zero value gives the gates of `spex deviations`.
type Scope struct {
	// Own reports whether the caller's steps have contributed to a deviation. If it is nil, all deviations count.
	Own func(*spexv1.DeviationInfo) bool
	// Watched is set if the caller learns of its deviations from a watch. Decide then ignores the deviations in the lists.
	Watched bool
	// Source names a source that the caller has read itself. That it has just stopped hides nothing from the caller, and does not fail
	// the gate.
	Source string
	// Tests is set after a run of tests. A step that is still held is lost then, and a list may well have no steps.
	Tests bool
	// Notes has further kinds of blind spots that are only shown, besides those with BlindSpot.Note.
	Notes []string
	// Strict is set if the blind spots with BlindSpot.Note fail too.
	Strict bool
	// NoTransition, if set, makes the gates fail unless a step other than a beginning was checked. It is the text of that failure.
	NoTransition string
	// Before has an earlier response for each list, in the same order, or is nil. Only the steps since then count for NoTransition and
	// Refused.
	Before []*spexv1.ListDeviationsResponse
	// Refused is set if Spex has refused steps of the caller since Before. The gates then fail unless a transition was checked.
	Refused bool
}

// AllLists is the value of Reason.List if a gate fails because no transition was checked in any of the lists.
const AllLists = -1

// Reason is why a gate fails.
type Reason struct {
	// List is the index of the failing list among the arguments of Decide, or AllLists.
	List int
	// Deviation or BlindSpot is the line of that list that fails. Both are nil if no single line does.
	Deviation *spexv1.DeviationInfo
	BlindSpot *spexv1.BlindSpot
	// Text explains the failure to people. It also covers the other lines of the list that fail in the same way.
	Text string
}

// Reasons lists why gates fail, and is empty if they pass. A caller that can show only one reason shows the first.
type Reasons []Reason

// Text returns the text of the first reason, or "" if the gates pass.
func (all Reasons) Text() string {
	if len(all) == 0 {
		return ""
	}
	return all[0].Text
}

// HasDeviation reports whether the deviation d fails a gate. It compares pointers, so d must come from a list that Decide was given.
func (all Reasons) HasDeviation(d *spexv1.DeviationInfo) bool {
	return slices.ContainsFunc(all, func(r Reason) bool { return r.Deviation == d })
}

// HasBlindSpot reports whether the blind spot b fails a gate. It compares pointers, so b must come from a list that Decide was given.
func (all Reasons) HasBlindSpot(b *spexv1.BlindSpot) bool {
	return slices.ContainsFunc(all, func(r Reason) bool { return r.BlindSpot == b })
}

// Idle returns the text of the failure if the gates fail because no transition was checked, and otherwise "".
func (all Reasons) Idle() string {
	for _, r := range all {
		if r.List == AllLists {
			return r.Text
		}
	}
	return ""
}

// Decide returns the reasons why the gates g fail for some lists of deviations, or nil if they pass. Every command and spextest decide
// their gates with it.
func Decide(g Gates, s Scope, lists ...*spexv1.ListDeviationsResponse) (all Reasons) {
	if !g.Deviation && !g.Unchecked {
		return nil
	}
	anyChecked := slices.ContainsFunc(lists, func(l *spexv1.ListDeviationsResponse) bool { return !l.GetSummary().GetNothingChecked() })
	if !s.Strict && slices.ContainsFunc(lists, hasRecentSteps) { // the lists may each be about one specification
		s.Notes = append(slices.Clone(s.Notes), NoSteps)
	}
	for i, list := range lists {
		var reasons Reasons
		empty := list.GetSummary().GetNothingChecked() && !s.Tests
		switch {
		case empty && !anyChecked:
			reasons = Reasons{{Text: list.GetSummary().GetGate()}}
		case empty && !s.Watched: // a source may have nothing for one of its specifications
		case g.Deviation && slices.ContainsFunc(list.GetBlindSpots(), IsUnreadOutbox):
			reasons = append(s.hidingReasons(list), s.deviations(list)...)
		case g.Deviation:
			reasons = append(s.deviations(list), s.hidingReasons(list)...)
		}
		if g.Unchecked {
			reasons = append(reasons, s.unchecked(list)...)
		}
		for _, r := range reasons {
			r.List = i
			all = append(all, r)
		}
	}
	switch {
	case s.NoTransition != "" && !s.tookTransition(lists):
		all = append(all, Reason{List: AllLists, Text: s.NoTransition})
	case AllRefused(lists...), s.Refused && !s.tookTransition(lists):
		all = append(all, Reason{List: AllLists, Text: "no transition was checked: all were refused or dropped"})
	}
	return all
}

// deviations returns a reason for each failing deviation of a list that is the caller's. If the list shows none, but its summary counts
// failing deviations that may be the caller's, it returns one reason without a line.
func (s Scope) deviations(list *spexv1.ListDeviationsResponse) (reasons Reasons) {
	if s.Watched {
		return nil
	}
	failing := list.GetSummary().GetFailing()
	text := wording.Count(failing, "deviation") + " open or back"
	for _, d := range list.GetList() {
		if d.GetFails() && (s.Own == nil || s.Own(d)) {
			reasons = append(reasons, Reason{Deviation: d, Text: text})
		}
	}
	mayBeOwn := s.Own == nil || Incomplete(list) != nil || list.GetListTruncated() || list.GetTruncated()
	if len(reasons) == 0 && failing > 0 && mayBeOwn {
		return Reasons{{Text: text}}
	}
	return reasons
}

// hidingReasons returns a reason for each blind spot that fails even Gates.Deviation, since it may hide any deviation.
func (s Scope) hidingReasons(list *spexv1.ListDeviationsResponse) (reasons Reasons) {
	if b := Incomplete(list); b != nil && !s.Watched {
		reasons = append(reasons, Reason{BlindSpot: b, Text: "the list is not complete. " + b.GetText()})
	}
	for _, b := range list.GetBlindSpots() {
		switch {
		case b.GetKind() == SourceBehind && b.GetReason() == notRead && b.GetSource() != s.Source:
			text := fmt.Sprintf("the source %q has not been read%s, so deviations may be missing", b.GetSource(), sinceText(b))
			reasons = append(reasons, Reason{BlindSpot: b, Text: text})
		case b.GetKind() == Held && s.Tests:
			reasons = append(reasons, Reason{BlindSpot: b, Text: b.GetText()})
		}
	}
	return reasons
}

// unchecked returns the reasons for the blind spots that fail Gates.Unchecked.
func (s Scope) unchecked(list *spexv1.ListDeviationsResponse) (reasons Reasons) {
	spots := slices.DeleteFunc(slices.Clone(list.GetBlindSpots()), s.IsNote)
	text := "not everything was checked: " + strings.Join(blindSpotClauses(spots, false), "; ")
	for _, b := range spots {
		reasons = append(reasons, Reason{BlindSpot: b, Text: text})
	}
	return reasons
}

// IsNote reports whether a blind spot is only shown, and does not fail the gate.
func (s Scope) IsNote(b *spexv1.BlindSpot) bool {
	isOwnSource := b.GetKind() == SourceBehind && s.Source != "" && b.GetSource() == s.Source
	return isOwnSource || b.GetNote() && !s.Strict || slices.Contains(s.Notes, b.GetKind())
}

// setNotes sets BlindSpot.Note in a response. Nothing has gone unchecked if a rule has had no case, or if one specification is quiet while
// another one shows that steps arrive.
func setNotes(resp *spexv1.ListDeviationsResponse) {
	stepsArrive := hasRecentSteps(resp)
	for _, b := range AllBlindSpots(resp) {
		if b.Kind == RuleNeverRan || b.Kind == NoSteps && stepsArrive {
			b.Note = true
		}
	}
}

// hasRecentSteps reports whether a list has a specification with checked steps that is not quiet.
func hasRecentSteps(list *spexv1.ListDeviationsResponse) bool {
	spots := AllBlindSpots(list)
	return slices.ContainsFunc(list.GetChecked(), func(c *spexv1.Checked) bool {
		isQuiet := func(b *spexv1.BlindSpot) bool { return b.GetKind() == NoSteps && b.GetSpec() == c.GetSpec() }
		return c.GetSteps() > 0 && !slices.ContainsFunc(spots, isQuiet)
	})
}

func (s Scope) tookTransition(lists []*spexv1.ListDeviationsResponse) bool {
	for i, list := range lists {
		var before uint64
		if i < len(s.Before) {
			before = Transitions(s.Before[i].GetChecked()...)
		}
		if Transitions(s.Checked(list)...) > before {
			return true
		}
	}
	return false
}

// Checked returns the counts of those specifications in a list for which a transition was checked. After a run of tests, it leaves out the
// models that still learn, since these take most steps for right.
func (s Scope) Checked(list *spexv1.ListDeviationsResponse) []*spexv1.Checked {
	return slices.DeleteFunc(slices.Clone(list.GetChecked()), func(c *spexv1.Checked) bool {
		learns := slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == Learning && b.GetSpec() == c.GetSpec() })
		return Transitions(c) == 0 || s.Tests && learns
	})
}

// Transitions counts the checked steps other than beginnings.
func Transitions(checked ...*spexv1.Checked) (n uint64) {
	for _, c := range checked {
		n += c.GetSteps() - min(c.GetSteps(), c.GetBeginnings())
	}
	return n
}

// AllRefused reports whether transitions were refused or dropped, and certainly no other one was accepted.
func AllRefused(lists ...*spexv1.ListDeviationsResponse) (refused bool) {
	accepted := func(c *spexv1.Checked) bool { return c.GetSteps() > c.GetBeginnings() || c.GetPending() > 0 }
	for _, list := range lists {
		if slices.ContainsFunc(list.GetChecked(), accepted) {
			return false
		}
		refused = refused || slices.ContainsFunc(list.GetBlindSpots(), refusesTransitions)
	}
	return refused
}

// beginningRefusals has the reasons for refusal that apply only to the beginning of an instance.
var beginningRefusals = []string{"instance_identifier_already_in_use", "specification_not_found"}

func refusesTransitions(b *spexv1.BlindSpot) bool {
	switch b.GetKind() {
	case Refused:
		return !slices.Contains(beginningRefusals, b.GetReason())
	case SourceLost:
		return b.GetReason() == ledger.RefusedRecord.String()
	}
	return b.GetKind() == Dropped || b.GetKind() == NeverBegun || b.GetKind() == BeginningLost
}
