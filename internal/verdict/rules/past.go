package rules

import (
	"encoding/binary"
	"math"
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A past has the steps that the existing rows of an instance show. No history keeps it, so a new rule needs it to be sent again.
//
// A past empties the totals of its actions, and fills them with its steps. They stay unknown until its last part, so a part needs no
// memory of the steps before it. Only the check of existing rows does; see existing.go.

const (
	pastTime = typesv1.UncheckedReason_UNCHECKED_REASON_PAST_TIME
	// afterPast is the time of a live step in PartialTotals.Times.
	afterPast = math.MaxInt64
)

// Told is a part of a past, with what rules need to know about its instance.
type Told struct {
	*statev1.PastPart
	// Seq is the last step of the instance.
	Seq  uint64
	ID   string
	Meta Data
	// Ever reports whether the instance may have taken an action so far.
	Ever func(action string) bool
	// Mends is set from feature.Proof on: a rule is no longer unchecked once it was checked for all its rows.
	Mends bool
	// HeedsLeftOut, Bounds and Origin are those of Step.
	HeedsLeftOut, Bounds bool
	Origin               string
	// ChecksFinal is set from feature.FinalAction on. State is the state of the instance, for that check.
	ChecksFinal bool
	State       string
	// Completes is set from feature.NewFields on.
	Completes bool
}

// TakePast applies the first part of a past, or the next part of the open one. At the last part, it checks the steps.
func (s *Set) TakePast(state *statev1.RuleState, part Told) Result {
	for _, doubt := range state.GetDoubts() {
		doubt.KeysTell = doubt.KeysTell && len(part.Steps) == 0
	}
	if !s.Follows() && !slices.ContainsFunc(s.rules, func(r *rule) bool { return len(r.totals) > 0 }) {
		return Result{State: state}
	}
	c := s.begin(state, &Step{ID: part.ID, Meta: part.Meta, HeedsLeftOut: part.HeedsLeftOut, Bounds: part.Bounds, Origin: part.Origin, ofPast: true})
	if c.state.Partial == nil {
		c.state.Partial = &statev1.PartialTotals{}
	}
	if !part.Continues {
		c.openPast(part)
	}
	if part.Completes {
		c.takeOpenings(part.Steps)
	}
	p := c.state.Partial
	for _, row := range part.Steps {
		c.at(row)
		for _, r := range s.following {
			c.follow(r)
		}
		if a := totalsOf(c.state, row.Action); a.GetWhole() || a.GetFilling() != 0 {
			c.fill(a)
			if !p.TooMany && slices.ContainsFunc(s.byAction[row.Action], use.checksRows) {
				p.Steps = append(p.Steps, &statev1.PastRow{Action: row.Action, Data: row.Data, EventTime: row.EventTime})
			}
		}
	}
	if part.More {
		limitKept(p)
	} else {
		for _, a := range p.Actions {
			a.Unknown &^= a.Filling
		}
		if part.ChecksFinal {
			c.checkFinal(part.FinalAction, part.State)
		}
		c.checkRows(part.Seq, part.Mends)
		closePast(p)
	}
	if len(p.Actions) == 0 {
		c.state.Partial = nil
	}
	blame(c.state, ^(c.state.Incomplete | lacking(c.state)), "")
	return c.result()
}

// Awaits reports whether a past is open that will give all totals of some actions.
func (s *Set) Awaits(state *statev1.RuleState, actions []string) bool {
	for _, action := range actions {
		counting, totals := s.counting(action), totalsOf(state, action)
		if counting != 0 && (!totals.GetWhole() || counting&^totals.GetFilling() != 0) {
			return false
		}
	}
	return true
}

// at makes a step of the past the one that expressions read.
func (c *check) at(row *statev1.PastRow) {
	c.Action, c.Data, c.EventTime = row.Action, Data(row.Data), row.EventTime
}

// closePast removes all that only an open past needs. The totals that it was filling stay as they are marked.
func closePast(p *statev1.PartialTotals) {
	p.Steps, p.TooMany, p.Times = nil, false, nil
	p.Actions = slices.DeleteFunc(p.Actions, func(a *statev1.ActionTotals) bool {
		a.Filling, a.Whole = 0, false
		return a.Unknown == 0
	})
}

// openPast decides which totals a past fills, and empties them.
func (c *check) openPast(part Told) {
	closePast(c.state.Partial)
	unknown := func(action string) bool {
		return !slices.Contains(part.Actions, action) && !slices.Contains(part.OpeningActions, action) && part.Ever(action)
	}
	for _, r := range c.set.rules {
		// A rule that has given up begins to count again, unless it would know nothing.
		if c.state.Incomplete&r.bit() != 0 && r.counts(func(action string) bool { return !unknown(action) }) {
			c.state.Incomplete &^= r.bit()
			r.lackSome(c.state, part.Ever)
		}
	}
	for _, action := range part.Actions {
		if len(c.set.byAction[action]) > 0 {
			a := lack(c.state, action, c.set.counting(action))
			a.Filling, a.Whole = a.Unknown, true
		}
	}
	for _, action := range part.OpeningActions {
		if a := totalsOf(c.state, action); a != nil {
			a.Filling = a.Unknown
		}
	}
	c.emptyFilled()
}

func (c *check) fills(r *rule, action string) bool {
	return totalsOf(c.state, action).GetFilling()&r.bit() != 0
}

// emptyFilled empties the totals that the open past fills. A key without any step gives its room back.
func (c *check) emptyFilled() {
	for _, r := range c.set.rules {
		if !r.counts(func(action string) bool { return !c.fills(r, action) }) {
			c.state.Full &^= r.bit()
		}
	}
	if len(c.state.Totals) == 0 {
		return
	}
	var all, values, empty []byte
	for rest := reader(c.state.Totals); len(rest) > 0; {
		n, key, old := rest.number(), rest.bytes(), reader(rest.bytes())
		if n >= uint64(len(c.set.rules)) {
			continue
		}
		r := c.set.rules[n]
		values, empty = values[:0], empty[:0]
		for _, t := range r.totals {
			v := old.value()
			if c.fills(r, t.Action) {
				v = noSteps(t)
			}
			values, empty = appendValue(values, v), appendValue(empty, noSteps(t))
		}
		if c.state.Full&r.bit() != 0 || !slices.Equal(values, empty) { // a full rule knows only the keys that it has
			all = appendEntry(all, r.index, key, values)
		}
	}
	c.state.Totals = all
}

// fill adds a step of the past to the totals that wait for it.
func (c *check) fill(a *statev1.ActionTotals) {
	for _, u := range c.set.byAction[c.Action] {
		if a.Filling&u.bit() == 0 {
			continue
		}
		key, why := c.key(u.rule)
		if why != nil {
			c.state.Incomplete |= u.bit()
			c.noteUnseen(u.rule, c.isOwnAction, marks.NoKey)
			continue
		}
		e := findEntry(c.state.Totals, u.index, key)
		totals, known := c.totals(make([]value, 0, 4), u.rule, e)
		if !known {
			continue
		}
		latest, first := c.latest(u.rule, key)
		values := make([]byte, 0, 96)
		for i, t := range u.totals {
			v := c.counted(u.rule, t, totals[i])
			switch {
			case t.Action != c.Action || !isLast(t) || first:
			case latest == afterPast:
				v = totals[i]
			case latest == 0 || c.EventTime == 0 || latest == c.EventTime && v != totals[i]:
				v = value{unknown: &cause{reason: pastTime, field: t.Action}}
			case latest > c.EventTime:
				v = totals[i]
			}
			values = appendValue(values, v)
		}
		switch {
		case !c.store(u.rule, key, e, values):
		case first || latest != afterPast && latest != 0 && (c.EventTime == 0 || c.EventTime > latest):
			c.setLatest(u.rule, key, c.EventTime)
		}
	}
}

// readsLast reports whether a rule reads the last step with an action.
func (r *rule) readsLast(action string) bool {
	return slices.ContainsFunc(r.totals, func(t *typesv1.Instruction) bool { return t.Action == action && isLast(t) })
}

// latest returns the time of the last step with the present action that the open past has put into the totals of a rule and key. It
// is 0 if one had no time. first is set if there was none.
func (c *check) latest(r *rule, key string) (at int64, first bool) {
	if !r.readsLast(c.Action) {
		return 0, true
	}
	e := findEntry(c.state.Partial.Times, r.index, c.timeKey(key))
	return int64(e.values.number()), e.from == e.to
}

func (c *check) setLatest(r *rule, key string, at int64) {
	if r.readsLast(c.Action) {
		p, key := c.state.Partial, c.timeKey(key)
		e := findEntry(p.Times, r.index, key)
		p.Times = slices.Replace(p.Times, e.from, e.to, appendEntry(nil, r.index, key, binary.AppendUvarint(nil, uint64(at)))...)
	}
}

func (c *check) timeKey(key string) string { return string(appendText(nil, c.Action)) + key }
