package logcheck

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A guessed column may have rivals. A case is then judged once more for each rival that reads it differently, and is not checked if
// its deviations differ. So a rival that changes nothing is never mentioned.

// role is what a rival could be.
type role string

const (
	asTime     role = "time"
	asState    role = "state"
	asOldState role = "old state"
)

// unreadStates returns the columns that are not read, and have states of the specification.
func (r *Reading) unreadStates() []string {
	return slices.DeleteFunc(r.log.OtherColumns(), func(column string) bool { return !mostly(r.log.Sample(column), r.table.HasState) })
}

// castRivals decides by the first cases what each rival could be. The mode is known.
func (r *Reading) castRivals(first []eventlog.Case) {
	r.roles = make([]role, len(first[0].Rivals))
	r.trailing = make([]bool, len(r.roles))
	for i, v := range first[0].Rivals {
		if v.Times != nil {
			r.trailing[i] = trails(first, i)
		}
		switch {
		case v.Overruled:
		case v.Times != nil:
			r.roles[i] = asTime
		case r.mode != ActionsAlone:
			r.roles[i] = r.roleOfStates(first, i)
		}
	}
}

// trails reports whether the n-th rival mostly has the time of the event before.
func trails(cases []eventlog.Case, n int) bool {
	var pairs, equal int
	for _, c := range cases {
		for i := 1; i < len(c.Events); i++ {
			pairs++
			if c.Rivals[n].Times[i].Equal(c.Events[i-1].Time) {
				equal++
			}
		}
	}
	return 2*equal > pairs
}

// roleOfStates returns the role of the n-th rival, or "" if it has none that the user has left open.
func (r *Reading) roleOfStates(cases []eventlog.Case, n int) role {
	var events, likeState, likeOld int
	varies := false // today's status, joined to every event, does not
	for _, c := range cases {
		states := c.Rivals[n].States
		for i, state := range states {
			events++
			varies = varies || state != states[0]
			switch {
			case state == c.Events[i].State:
				likeState++
			case i == 0 && state == r.initial, i > 0 && state == c.Events[i-1].State:
				likeOld++
			}
		}
	}
	given := r.log.Given()
	isOld := cases[0].Rivals[n].SoundsOld || varies && likeOld > likeState
	stateNamed := given.State != "" || given.Activity != "" && r.mode != ActionsAndStates
	switch {
	case isOld && given.FromState == "":
		return asOldState
	case isOld || stateNamed || !varies:
		return ""
	case r.mode != ActionsAndStates || 2*likeState >= events:
		return asState
	}
	return ""
}

// question names both options for a role. effect says what the rival does to the result.
func (r *Reading) question(as role, rival *eventlog.Rival, effect string) string {
	_, state, old := r.Columns()
	options := func(flag, column string) (string, string) {
		return fmt.Sprintf("%s %q", flag, column), fmt.Sprintf("%s %q", flag, rival.Column)
	}
	chosen, other := r.log.TimeOption(), rival.TimeOption
	switch {
	case as == asOldState:
		chosen, other = options("--from-state", cmp.Or(old, eventlog.NoColumn))
	case as == asState && r.log.Columns().State == "":
		chosen, other = options("--activity", state)
	case as == asState:
		chosen, other = options("--state", state)
	}
	return fmt.Sprintf("The column %q could be the %s, and %s another result. Spex has used %s: confirm that, or give %s.", rival.Column, as, effect, chosen, other)
}

// ReadsTimes reports whether the results of the specification depend on when events happened.
func (r *Reading) ReadsTimes() bool { return r.readsTimes }

// readsTimes reports whether a rule or a timeout depends on when events happened.
func readsTimes(def *typesv1.Specification) bool {
	return HasTimeouts(def) || slices.ContainsFunc(def.GetRules(), func(r *typesv1.Rule) bool { return rules.NeedsOf(r).Times })
}

// withRival returns a case as a rival has it. differs is false if that cannot change a result.
func (r *Reading) withRival(c eventlog.Case, v eventlog.RivalValues, as role) (other eventlog.Case, differs bool) {
	other = c
	other.Events = slices.Clone(c.Events)
	for i := range other.Events {
		switch e := &other.Events[i]; as {
		case asTime:
			e.Time = cmp.Or(v.Times[i], e.Time)
		case asOldState:
			e.From = v.States[i]
		case asState:
			e.State = cmp.Or(v.States[i], e.State)
			if r.mode != ActionsAndStates {
				e.Activity = e.State
			}
		}
	}
	differs = !slices.Equal(other.Events, c.Events)
	if as != asTime {
		return other, differs
	}
	if c.Begin != nil && !v.Begin.IsZero() {
		other.Begin = &eventlog.Begin{State: c.Begin.State, Time: v.Begin, Line: c.Begin.Line}
	}
	byTime := func(a, b eventlog.Event) int { return a.Time.Compare(b.Time) }
	untimed := slices.ContainsFunc(other.Events, func(e eventlog.Event) bool { return e.Time.IsZero() })
	if !untimed && r.log.Given().Sequence == "" && !slices.IsSortedFunc(other.Events, byTime) {
		slices.SortStableFunc(other.Events, byTime)
		return other, true
	}
	differs = differs || v.Later != 0 || other.Begin != c.Begin
	return other, differs && r.readsTimes
}

// RivalsOfAPart names each rival that reads the later part of a case differently. Nobody knows what a rival had in an earlier export,
// so the case cannot be judged with it.
func (r *Reading) RivalsOfAPart(c eventlog.Case) (questions []string) {
	for i, v := range c.Rivals {
		if _, differs := r.withRival(c, v, r.roles[i]); differs {
			questions = append(questions, r.question(r.roles[i], v.Rival, "may give")+" For the second option, replay all exports from the first, with another --prefix.")
		}
	}
	return questions
}

// checkRivals returns a finding for each rival with which a case has other deviations than were found, and for a guessed zone.
func (j *Judge) checkRivals(c eventlog.Case, end time.Time, found []Finding) (doubts []Finding) {
	if c.ZoneDoubt != "" && j.reading.readsTimes && len(c.Events) > 0 {
		doubts = append(doubts, Finding{Case: c.ID, Line: c.Events[0].Line, Time: c.Events[0].Time, Kind: Rivalled, Reason: c.ZoneDoubt})
	}
	for i, v := range c.Rivals {
		as := j.reading.roles[i]
		other, differs := j.reading.withRival(c, v, as)
		if !differs {
			continue
		}
		reading := *j.reading
		reading.old = reading.old || as == asOldState
		otherEnd := end
		if !end.IsZero() && !reading.opts.EndGiven {
			otherEnd = end.Add(v.Later)
		}
		second := Judge{reading: &reading, spare: j.spare, timed: j.timed}
		f, changed := firstDifference(found, second.withGaps(other, otherEnd, second.check(j.spare, other, Gaps{}, otherEnd)).Findings)
		if changed {
			doubts = append(doubts, Finding{Case: c.ID, Line: f.Line, Time: f.Time, Step: f.Step, Kind: Rivalled, Reason: j.reading.question(as, v.Rival, "gives")})
		}
	}
	return doubts
}

// firstDifference returns a deviation that only one of two lists of findings has.
func firstDifference(a, b []Finding) (_ Finding, found bool) {
	type place struct {
		groupKey
		line int
	}
	surplus := map[place]int{}
	for _, f := range a {
		surplus[place{keyOf(&f), f.Line}]++
	}
	for _, f := range b {
		surplus[place{keyOf(&f), f.Line}]--
	}
	for _, f := range slices.Concat(a, b) {
		if f.Kind.Deviates() && surplus[place{keyOf(&f), f.Line}] != 0 {
			return f, true
		}
	}
	return Finding{}, false
}
