package attach

import (
	"cmp"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// A specAmendment is the part of an Amendment that is about one specification.
type specAmendment struct {
	*Amendment
	file *amend.Draft
	// was is what the file meant before.
	was *spec.Specification
	// draft is that of this watch alone. It is empty if the watch gave none.
	draft *mine.Draft
	seen  *discover.Discovery
	// openings has the changes of state that the draft allows unseen, and stays its actions that keep the state.
	openings []guess.Opening
	stays    []guess.Stay
	// proposed grows with the amendment. isUnknown is set if the file was edited, and nothing says what was proposed for it. Then
	// somebody may have removed whatever the earlier run could have found.
	proposed  *draftedSpec
	isUnknown bool
	// standsFor has, for each rule of the draft, the rules of the file that have or replace its conditions.
	standsFor map[string][]string
	// evidence has that of each rule of the result that could be tried.
	evidence []discover.Evidence
	// overstays has the evidence against each timeout of the result, by its state.
	overstays map[string]discover.Evidence
	// judged counts the watched instances that the result flags.
	judged mine.HeldOut
}

// amendSpec returns nil unless the specification has a file already. fresh may be nil.
func (a *Amendment) amendSpec(name string, fresh *Spec, seen *discover.Discovery) (*specAmendment, error) {
	file := a.specs[name]
	if file == nil {
		if fresh != nil {
			a.texts[name], a.next.Specs[name] = fresh.Text, draftedSpecOf(fresh.Spec)
			a.Changes.add(a.dir.Spec(name), Added, "the file, with %s", wording.Count(len(fresh.Rules), "rule"))
		}
		return nil, nil
	}
	s := &specAmendment{Amendment: a, file: file, was: file.Spec, draft: &mine.Draft{Spec: &spec.Specification{}}, seen: seen}
	s.standsFor = map[string][]string{}
	if fresh != nil {
		s.draft, s.openings, s.stays = fresh.Draft, fresh.Guard.Openings, fresh.stays
	}
	s.proposed = draftedSpecOf(s.was)
	if Edited(a.dir.Spec(name)) {
		s.proposed = cmp.Or(a.drafted, &drafted{}).Specs[name]
	}
	s.isUnknown = s.proposed == nil || s.proposed.Timeouts == nil
	if s.isUnknown {
		s.proposed = &draftedSpec{Timeouts: map[string]string{}}
	}
	for _, stage := range []func() error{s.addMoves, s.addOpenings, s.addOpenStays, s.addStays, s.amendTimeouts, s.amendRules, s.judge} {
		if err := stage(); err != nil {
			return nil, err
		}
	}
	a.texts[name], a.next.Specs[name] = file.Document, s.proposed
	return s, nil
}

func (s *specAmendment) note(kind, format string, args ...any) {
	s.Changes.add(s.dir.Spec(s.was.Name), kind, format, args...)
}

func (s *specAmendment) isOld(state string) bool {
	return state == "" || slices.Contains(s.was.States(), state)
}

// propose reports whether a step may be added to the file.
func (s *specAmendment) propose(step string, couldBeKnown bool) bool {
	isRemoved := slices.Contains(s.proposed.Steps, step)
	if !isRemoved {
		s.proposed.Steps = append(s.proposed.Steps, step)
	}
	if isRemoved || s.isUnknown && couldBeKnown {
		s.note(Declined, "%s was seen, and stays forbidden: it may have been removed by hand. If it is right, accept its deviation", step)
		return false
	}
	return true
}

// addMoves adds the transitions that were watched. Those in a history table have happened under the earlier files, and are deviations.
func (s *specAmendment) addMoves() error {
	moves := s.seen.Moves()
	table := lookup.New(s.was.Proto())
	var additions []amend.Addition
	for _, t := range slices.SortedFunc(maps.Keys(moves), func(a, b spec.Transition) int { return cmp.Compare(stepName(a), stepName(b)) }) {
		if !amend.Allows(table, t) && s.propose(stepName(t), s.isOld(t.From) && s.isOld(t.To)) {
			additions = append(additions, amend.Addition{Transition: t, Comment: s.comment + ": seen " + wording.Count(moves[t], "time")})
		}
	}
	allowed, err := s.file.Allow(additions, false)
	for _, add := range additions {
		name := stepName(add.Transition)
		if why := allowed.Omitted[add.Transition]; why != "" {
			s.note(Declined, "%s was seen, and stays forbidden: %s", name, why)
			s.proposed.Steps = slices.DeleteFunc(s.proposed.Steps, func(step string) bool { return step == name })
		} else {
			s.note(Added, "%s, seen %s", name, wording.Count(moves[add.Transition], "time"))
		}
	}
	return err
}

// addOpenings adds those of the states that no watch has seen entered. An earlier watch knew the other states better than this one.
func (s *specAmendment) addOpenings() error {
	known := s.file.Spec.States()
	isNew := func(state string) bool { return state != "" && !slices.Contains(known, state) }
	var additions []amend.Addition
	for _, o := range s.openings {
		t := spec.Transition{From: o.From, Action: spec.Unknown, To: o.To}
		if o.From == "" {
			t.Action = spec.Initialisation
		}
		if (isNew(o.From) || isNew(o.To)) && s.propose(stepName(t), false) {
			additions = append(additions, amend.Addition{Transition: t, Comment: s.comment + ": " + leftOpen + safetext.Visible(o.Why)})
			s.note(Added, "the ways %s", o.Why)
		}
	}
	if len(additions) == 0 {
		return nil
	}
	_, err := s.file.Allow(additions, false)
	return err
}

// addOpenStays is addOpenings for the values of a second status.
func (s *specAmendment) addOpenStays() error {
	for _, stay := range s.stays {
		if !stay.OpensNewValue(s.was.Actions()) || !s.propose(stay.Action, false) {
			continue
		}
		if err := s.file.AllowAnywhere([]string{stay.Action}, s.comment+": "+leftOpen+safetext.Visible(stay.Why)); err != nil {
			return err
		}
		s.note(Added, "the ways %s", stay.Why)
	}
	return nil
}

// addStays allows the new actions of the mapping, but for openings.
func (s *specAmendment) addStays() error {
	var actions []string
	for _, stay := range s.draft.Spec.Stays {
		for _, action := range stay.Actions {
			isOpening := slices.ContainsFunc(s.stays, func(o guess.Stay) bool { return o.Action == action && o.Why != "" })
			if isOpening || slices.Contains(s.was.Actions(), action) || !s.propose(action, false) {
				continue
			}
			actions = append(actions, action)
			if len(stay.Actions) == 1 { // it is a change of a second status
				s.note(Added, "%s", action)
			}
		}
	}
	if len(actions) == 0 {
		return nil
	}
	return s.file.AllowAnywhere(actions, s.comment)
}

// amendTimeouts adds time limits, and raises those that nobody has changed, also by a limit that the draft leaves out for an overdue row.
func (s *specAmendment) amendTimeouts() error {
	raises := slices.DeleteFunc(slices.Clone(s.draft.Others), func(r mine.Rule) bool { return s.was.Timeouts[r.State] == 0 })
	for _, r := range slices.Concat(s.draft.Timeouts, raises) {
		limit, _ := s.file.Timeout(r.State)
		written := s.writtenTimeout(r.State)
		if s.isUnknown && s.isOld(r.State) {
			s.proposed.Timeouts[r.State] = "unknown"
		}
		isChanged := written != s.proposed.Timeouts[r.State]
		if isChanged || r.Timeout <= limit || !slices.Contains(s.file.Spec.States(), r.State) {
			continue
		}
		if written == "" && s.hadDeadline(r.State) { // an earlier watch may have seen rows wait, or somebody has raised the deadline
			s.note(Declined, "a timeout of %s for %s, which had a deadline. Add it if no row waits there until it is due",
				spec.FormatDuration(r.Timeout), r.State)
			continue
		}
		if err := s.file.SetTimeout(r.State, r.Timeout, s.comment+": "+r.Description); err != nil {
			return err
		}
		s.proposed.Timeouts[r.State] = spec.FormatDuration(r.Timeout)
		cause := ""
		if written != "" && r.Slowest != "" {
			cause = " The slowest row was " + r.Slowest + ": set the limit back if a bug has slowed it."
		}
		s.note(Added, "%s The limit was %s.%s", r.Says, cmp.Or(written, "none"), cause)
	}
	return nil
}

// writtenTimeout returns the timeout of a state in the file, or "".
func (s *specAmendment) writtenTimeout(state string) string {
	limit, _ := s.file.Timeout(state)
	if _, has := s.was.Timeouts[state]; has || limit > 0 {
		return spec.FormatDuration(limit)
	}
	return ""
}

// hadDeadline reports whether an earlier run has proposed a deadline for a state.
func (s *specAmendment) hadDeadline(state string) bool {
	return slices.ContainsFunc(s.proposed.Conditions, func(d draftedCondition) bool { return d.isDeadlineIn(state) })
}

// bypassesEditedTimeout reports whether a condition is a deadline for a state whose timeout somebody has changed or removed.
func (s *specAmendment) bypassesEditedTimeout(c *condition) bool {
	return slices.ContainsFunc(s.was.States(), func(state string) bool {
		return c.isDeadlineIn(state) && s.writtenTimeout(state) != s.proposed.Timeouts[state]
	})
}
