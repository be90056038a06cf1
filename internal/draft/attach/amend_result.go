package attach

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
)

// describe makes a result speak of the amended files, so that a summary promises nothing that only the fresh draft has.
func (a *Amendment) describe(r *Result, all []*specAmendment) {
	r.Follow(a.amended.sends)
	r.Specs = slices.DeleteFunc(r.Specs, func(s *Spec) bool { return a.texts[s.Guard.Name] == nil })
	for i, answer := range r.Answers {
		if answer.Of != nil && r.spec(answer.Of.Name) == nil {
			r.Answers[i].Why = notInFile
		}
	}
	for _, s := range all {
		fresh := r.spec(s.was.Name)
		if fresh == nil {
			continue
		}
		draft := *s.draft
		draft.Spec, draft.Text, draft.Rules, draft.Timeouts = s.file.Spec, s.file.Document, s.rules(), s.timeouts(fresh.Guard)
		draft.Others = slices.DeleteFunc(draft.Others, func(other mine.Rule) bool {
			return s.placeOf(other.Name) >= 0 || draft.Spec.Timeouts[other.State] > 0
		})
		draft.Rare = slices.DeleteFunc(draft.Rare, func(t mine.RareTransition) bool {
			return slices.Contains(s.was.Transitions, t.Transition) || !slices.Contains(draft.Spec.Transitions, t.Transition)
		})
		if s.judged.Flagged*draft.HeldOut.Instances > draft.HeldOut.Flagged*s.judged.Instances { // the earlier rules have seen none of them
			draft.HeldOut = s.judged
		}
		fresh.setDraft(&draft)
		s.describeGuard(fresh)
		for i, answer := range r.Answers {
			if answer.Of == fresh.Guard || answer.Of == nil && fresh == r.Specs[0] {
				r.Answers[i] = s.answer(answer, fresh)
			}
		}
	}
}

const notInFile = "its rule is not in the amended file"

func (s *specAmendment) describeGuard(amended *Spec) {
	g := amended.Guard
	g.Untimed = slices.DeleteFunc(g.Untimed, func(u guess.Untimed) bool { return amended.Spec.Timeouts[u.State] > 0 })
	g.BrieflyTimed = slices.DeleteFunc(g.BrieflyTimed, func(state string) bool { return amended.Spec.Timeouts[state] != s.draft.Spec.Timeouts[state] })
	if states := s.amended.List(amend.StepPath(s.amended.ownPlace(g.Name)).To("forget_in")); states != nil {
		g.DeletedIn = states
	}
	for _, timeout := range amended.Timeouts {
		if g.WaitsForDueTime(timeout.State) {
			g.EarlyTimeouts = append(g.EarlyTimeouts, timeout.State)
		}
	}
	for _, r := range amended.Spec.Rules {
		isOld := slices.ContainsFunc(s.was.Rules, func(old spec.Rule) bool { return old.Name == r.Name })
		if guess.IsRenewed(r) && !isOld {
			g.NewDeadlines = append(g.NewDeadlines, r.Name)
		}
	}
	g.UpdatesRenew = slices.ContainsFunc(amended.Spec.Rules, s.isRenewedByUpdates)
}

// isRenewedByUpdates reports whether a rule is a deadline that an update can restart without a new state or due time.
func (s *specAmendment) isRenewedByUpdates(r spec.Rule) bool {
	const stateAndDueTime = 2
	for i, step := range s.amended.Steps {
		if !guess.IsRenewed(r) || step.Spec != s.was.Name || !slices.Contains(r.Actions, step.ActionName()) {
			continue
		}
		when := s.amended.Text(amend.StepPath(i).To("when"))
		isAnyUpdate := !strings.Contains(when, "e.before") // only the old row tells what has changed
		if isAnyUpdate || len(step.Data) > stateAndDueTime {
			return true
		}
	}
	return false
}

func (s *specAmendment) rules() (list []mine.Rule) {
	for _, r := range s.file.Spec.Rules {
		described := mine.Rule{Rule: r}
		if i := slices.IndexFunc(s.evidence, func(e discover.Evidence) bool { return e.Name == r.Name }); i >= 0 {
			described = s.evidence[i].Rule
		}
		described.Says = says(r)
		isEdited := slices.ContainsFunc(conditionsOf(s.file.Spec, r), func(c *condition) bool { return !s.proposed.has(c) })
		if isEdited && r.Description != "" { // the description may be out of date
			described.Says += fmt.Sprintf(" (See the edited rule %s.)", r.Name)
		}
		list = append(list, described)
	}
	return list
}

func (s *specAmendment) timeouts(g *guess.Guard) (list []mine.Rule) {
	for _, state := range slices.Sorted(maps.Keys(s.file.Spec.Timeouts)) {
		limit := s.file.Spec.Timeouts[state]
		if i := slices.IndexFunc(s.draft.Timeouts, func(r mine.Rule) bool { return r.State == state && r.Timeout == limit }); i >= 0 {
			list = append(list, s.draft.Timeouts[i])
		} else if limit > 0 {
			says := fmt.Sprintf("A row of %s leaves %s within %s.", s.amended.ownStep(s.was.Name).Table, state, spec.FormatDuration(limit))
			r := s.overstays[state].Rule
			r.Name, r.State, r.Timeout, r.Says = "timeout-"+state, state, limit, says
			for _, row := range g.Overdue(state, limit) { // the judge counts an existing row's wait only from the start of the watch
				if !r.HasException(row.ID) {
					r.Support, r.Broken = max(0, r.Support-1), r.Broken+1
					r.Exceptions = append(r.Exceptions, row)
				}
			}
			r.Exceptions = r.Exceptions[:min(len(r.Exceptions), mine.MaxExceptions)]
			list = append(list, r)
		}
	}
	return list
}

// answer names the rules of the amended file that answer a question.
func (s *specAmendment) answer(a guess.Answer, amended *Spec) guess.Answer {
	var names []string
	for _, name := range a.Hints {
		names = append(names, s.standsFor[name]...)
	}
	own := invariant.Question(a.Question).RuleName()
	for _, r := range slices.Concat(amended.Rules, amended.Timeouts) {
		answersByName := stem(r.Name) == own && a.Of != nil
		answersByLimit := r.Require == "" && own == ""
		if answersByName || answersByLimit {
			names = append(names, r.Name)
		}
	}
	switch {
	case len(names) > 0:
		a.Of, a.Hints = amended.Guard, names
	case a.Of != nil:
		a.Of, a.Why = nil, notInFile
	case s.placeOf(own) >= 0: // an earlier release may have given that name on weaker evidence
		a.Why += "; the earlier rule " + own + " stays"
	}
	return a
}
