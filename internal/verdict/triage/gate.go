package triage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Gates says which of --fail-on-deviation and --fail-on-unchecked a caller asks for.
type Gates struct{ Deviation, Unchecked bool }

// Scope has the differences between the callers of Decide. The zero value is that of `spex deviations`.
type Scope struct {
	// Own reports whether the caller has had a part in a deviation. If it is nil, all deviations count.
	Own func(*spexv1.DeviationInfo) bool
	// Watched is set if the caller has its deviations from a watch, and not from the lists.
	Watched bool
	// Source is a source that the caller has read itself. It has just stopped, which hides nothing from the caller.
	Source string
	// Tests is set after a run of tests. A step that is still held is lost then, and a list may well have no steps.
	Tests bool
	// Notes has the kinds of blind spots that fail no gate.
	Notes []string
	// NoTransition, if set, demands a checked step other than a beginning. It is the text of the reason if there is none.
	NoTransition string
	// Before has an earlier reading of each list, or is nil. Only the steps since then meet that demand.
	Before []*spexv1.ListDeviationsResponse
	// Refused is set if the caller has had steps refused since Before. Then it needs a checked transition too.
	Refused bool
}

// AllLists is the List of a Reason that is about the lists together: they show that no transition was checked.
const AllLists = -1

// Reason is why a gate fails.
type Reason struct {
	// List is the index of its list, or AllLists.
	List int
	// Deviation or BlindSpot is the line of that list that fails. Both are nil if no single line does.
	Deviation *spexv1.DeviationInfo
	BlindSpot *spexv1.BlindSpot
	// Text also covers the other lines of the list that fail in the same way.
	Text string
}

// Reasons has first the reason to tell if there is room for only one.
type Reasons []Reason

// Text returns the text of the first reason, or "" if the gates pass.
func (all Reasons) Text() string {
	if len(all) == 0 {
		return ""
	}
	return all[0].Text
}

// HasDeviation reports whether a row of a list fails.
func (all Reasons) HasDeviation(d *spexv1.DeviationInfo) bool {
	return slices.ContainsFunc(all, func(r Reason) bool { return r.Deviation == d })
}

// HasBlindSpot reports whether a line about what was not checked fails.
func (all Reasons) HasBlindSpot(b *spexv1.BlindSpot) bool {
	return slices.ContainsFunc(all, func(r Reason) bool { return r.BlindSpot == b })
}

// Idle returns the text of the reason that no transition was checked, or "".
func (all Reasons) Idle() string {
	for _, r := range all {
		if r.List == AllLists {
			return r.Text
		}
	}
	return ""
}

// Decide returns why gates fail for some lists, and nothing if they pass. It decides for every command and for spextest.
func Decide(g Gates, s Scope, lists ...*spexv1.ListDeviationsResponse) (all Reasons) {
	if !g.Deviation && !g.Unchecked {
		return nil
	}
	anyChecked := slices.ContainsFunc(lists, func(l *spexv1.ListDeviationsResponse) bool { return !l.GetSummary().GetNothingChecked() })
	for i, list := range lists {
		var reasons Reasons
		empty := list.GetSummary().GetNothingChecked() && !s.Tests
		switch {
		case empty && (g.Unchecked || !anyChecked):
			reasons = Reasons{{Text: list.GetSummary().GetGate()}}
		case empty && !s.Watched: // a source may have nothing for one of its specifications
		case g.Deviation && slices.ContainsFunc(list.GetBlindSpots(), IsUnreadOutbox):
			reasons = append(s.hiding(list), s.deviations(list)...)
		case g.Deviation:
			reasons = append(s.deviations(list), s.hiding(list)...)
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

// deviations returns the reasons for the deviations of a list that are the caller's, or may be.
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

// hiding returns the reasons for the blind spots that fail Gates.Deviation too, since they may hide any deviation.
func (s Scope) hiding(list *spexv1.ListDeviationsResponse) (reasons Reasons) {
	if b := Incomplete(list); b != nil && !s.Watched {
		reasons = append(reasons, Reason{BlindSpot: b, Text: "the list is not complete. " + b.GetText()})
	}
	for _, b := range list.GetBlindSpots() {
		switch {
		case b.GetKind() == SourceBehind && b.GetReason() == notRead && b.GetSource() != s.Source:
			text := fmt.Sprintf("the source %q has not been read%s, so deviations may be missing", b.GetSource(), since(b))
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
	text := "not everything was checked: " + strings.Join(unseen(spots, false), "; ")
	for _, b := range spots {
		reasons = append(reasons, Reason{BlindSpot: b, Text: text})
	}
	return reasons
}

// IsNote reports whether a blind spot fails no gate of the caller.
func (s Scope) IsNote(b *spexv1.BlindSpot) bool { return slices.Contains(s.Notes, b.GetKind()) }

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

// Checked returns the specifications of a list of which a transition was checked. Tests prove nothing to a model that still learns.
func (s Scope) Checked(list *spexv1.ListDeviationsResponse) []*spexv1.Checked {
	return slices.DeleteFunc(slices.Clone(list.GetChecked()), func(c *spexv1.Checked) bool {
		learns := slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == Learning && b.GetSpec() == c.GetSpec() })
		return Transitions(c) == 0 || s.Tests && learns
	})
}

// Transitions counts the checked steps other than beginnings. An earlier release does not count beginnings. Its instances stand for
// them, which is exact unless instances are adopted.
func Transitions(checked ...*spexv1.Checked) (n uint64) {
	for _, c := range checked {
		begun := c.GetInstances()
		if c.Beginnings != nil {
			begun = c.GetBeginnings()
		}
		n += c.GetSteps() - min(c.GetSteps(), begun)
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

// ofBeginnings has the reasons for which only a beginning is refused.
var ofBeginnings = []string{"instance_identifier_already_in_use", "specification_not_found"}

func refusesTransitions(b *spexv1.BlindSpot) bool {
	switch b.GetKind() {
	case Refused:
		return !slices.Contains(ofBeginnings, b.GetReason())
	case SourceLost:
		return b.GetReason() == ledger.RefusedRecord.String()
	}
	return b.GetKind() == Dropped || b.GetKind() == NeverBegun || b.GetKind() == BeginningLost
}
