package rules

import (
	"encoding/binary"
	"math"
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file applies a backfill: the steps that the existing rows of an instance show. No history keeps these steps, so a new rule needs the
// backfill to be sent again.
//
// A backfill may come in several parts, and is open until the last one. It empties the totals of its actions, and fills them with its
// steps. The totals stay unknown until the last part, so a part needs nothing of the steps before it. Only the check of the steps against
// the rules does, which is in existing.go.

const (
	// noBackfillTime is the reason why a value is unknown if the steps of a backfill do not tell their time, or which of them was the last.
	noBackfillTime = typesv1.UncheckedReason_UNCHECKED_REASON_PAST_TIME
	// afterBackfill is the time that PartialTotals.Times records for a live step, so that no step of the open backfill counts as later.
	afterBackfill = math.MaxInt64
)

// BackfillPart is the input of ApplyBackfill: one part of a backfill, with what the rules need to know about its instance and about the
// feature level. For example, the backfill of an adopted order has a step pay for each row of its payments.
type BackfillPart struct {
	*statev1.PastPart
	// Seq is the sequence number of the instance's last step, to which the findings are attached. ID and Meta are its id and metadata.
	Seq  uint64
	ID   string
	Meta Data
	// MayHaveTaken reports whether the instance may have taken the given action so far.
	MayHaveTaken func(action string) bool
	// ClearsUnchecked is set from feature.Proof on. A rule then ceases to be unchecked once it was checked for all its rows.
	ClearsUnchecked bool
	// HeedsLeftOut is set from feature.LeftOut on, and Bounds from feature.Bounds on. UnseenReason is the reason of package missingstep to
	// give where the rule state lacks steps and does not say why. All three are copied into each Step of the backfill.
	HeedsLeftOut, Bounds bool
	UnseenReason         string
	// ChecksFinal is set from feature.FinalAction on. The requirements of FinalAction are then checked after the last part, with State as
	// the state of the instance.
	ChecksFinal bool
	State       string
	// FillsNewFields is set from feature.NewFields on. An opening value then supplies a field that the last step with its action lacked.
	FillsNewFields bool
}

// ApplyBackfill adds the first part of a backfill, or the next part of the open one, to the totals in state. At the last part, it checks
// the steps of the whole backfill against the rules.
func (s *Set) ApplyBackfill(state *statev1.RuleState, part BackfillPart) Result {
	for _, doubt := range state.GetDoubts() {
		doubt.KeysTell = doubt.KeysTell && len(part.Steps) == 0
	}
	if !s.Follows() && !slices.ContainsFunc(s.rules, func(r *rule) bool { return len(r.totals) > 0 }) {
		return Result{State: state}
	}
	c := s.newCheck(state, &Step{ID: part.ID, Meta: part.Meta, HeedsLeftOut: part.HeedsLeftOut, Bounds: part.Bounds, UnseenReason: part.UnseenReason, ofBackfill: true})
	if c.state.Partial == nil {
		c.state.Partial = &statev1.PartialTotals{}
	}
	if !part.Continues {
		c.openBackfill(part)
	}
	if part.FillsNewFields {
		c.applyOpeningValues(part.Steps)
	}
	p := c.state.Partial
	for _, row := range part.Steps {
		c.loadRow(row)
		for _, r := range s.following {
			c.recordPreviousAndKey(r)
		}
		if a := totalsStatus(c.state, row.Action); a.GetWhole() || a.GetFilling() != 0 {
			c.fill(a)
			if !p.TooMany && slices.ContainsFunc(s.byAction[row.Action], actionRole.checksRows) {
				p.Steps = append(p.Steps, &statev1.PastRow{Action: row.Action, Data: row.Data, EventTime: row.EventTime})
			}
		}
	}
	if part.More {
		limitKeptRows(p)
	} else {
		for _, a := range p.Actions {
			a.Unknown &^= a.Filling
		}
		if part.ChecksFinal {
			c.checkFinal(part.FinalAction, part.State)
		}
		c.checkRows(part.Seq, part.ClearsUnchecked)
		closeBackfill(p)
	}
	if len(p.Actions) == 0 {
		c.state.Partial = nil
	}
	setUnseenReason(c.state, ^(c.state.Incomplete | partialRules(c.state)), "")
	return c.result()
}

// Awaits reports whether an open backfill will supply all totals of the given actions. That is trivially true of an action without totals.
func (s *Set) Awaits(state *statev1.RuleState, actions []string) bool {
	for _, action := range actions {
		counting, totals := s.rulesCounting(action), totalsStatus(state, action)
		if counting != 0 && (!totals.GetWhole() || counting&^totals.GetFilling() != 0) {
			return false
		}
	}
	return true
}

// loadRow makes a step of a backfill the step that expressions read, by copying its action, data and event time into c.Step.
func (c *stepCheck) loadRow(row *statev1.PastRow) {
	c.Action, c.Data, c.EventTime = row.Action, Data(row.Data), row.EventTime
}

// closeBackfill removes from p all that only an open backfill needs. Totals that are flagged as unknown stay so.
func closeBackfill(p *statev1.PartialTotals) {
	p.Steps, p.TooMany, p.Times = nil, false, nil
	p.Actions = slices.DeleteFunc(p.Actions, func(a *statev1.ActionTotals) bool {
		a.Filling, a.Whole = 0, false
		return a.Unknown == 0
	})
}

// openBackfill begins a backfill with its first part: it abandons any open one, decides which totals the new one fills, and empties them.
func (c *stepCheck) openBackfill(part BackfillPart) {
	closeBackfill(c.state.Partial)
	unknown := func(action string) bool {
		return !slices.Contains(part.Actions, action) && !slices.Contains(part.OpeningActions, action) && part.MayHaveTaken(action)
	}
	for _, r := range c.set.rules {
		// A rule whose totals are all unknown begins to count again, unless the backfill would leave them all unknown.
		if c.state.Incomplete&r.bit() != 0 && r.counts(func(action string) bool { return !unknown(action) }) {
			c.state.Incomplete &^= r.bit()
			r.invalidateTotalsOf(c.state, part.MayHaveTaken)
		}
	}
	for _, action := range part.Actions {
		if len(c.set.byAction[action]) > 0 {
			a := invalidateAction(c.state, action, c.set.rulesCounting(action))
			a.Filling, a.Whole = a.Unknown, true
		}
	}
	for _, action := range part.OpeningActions {
		if a := totalsStatus(c.state, action); a != nil {
			a.Filling = a.Unknown
		}
	}
	c.emptyFilled()
}

// fills reports whether the open backfill fills the totals that rule r has of the given action.
func (c *stepCheck) fills(r *rule, action string) bool {
	return totalsStatus(c.state, action).GetFilling()&r.bit() != 0
}

// emptyFilled empties the totals that the open backfill fills. An entry that is left without any step is removed, so that its key does not
// count towards the limits.
func (c *stepCheck) emptyFilled() {
	for _, r := range c.set.rules {
		if !r.counts(func(action string) bool { return !c.fills(r, action) }) {
			c.state.Full &^= r.bit()
		}
	}
	if len(c.state.Totals) == 0 {
		return
	}
	var all, values, empty []byte
	for rest := entryReader(c.state.Totals); len(rest) > 0; {
		n, key, old := rest.uvarint(), rest.bytes(), entryReader(rest.bytes())
		if n >= uint64(len(c.set.rules)) {
			continue
		}
		r := c.set.rules[n]
		values, empty = values[:0], empty[:0]
		for _, t := range r.totals {
			v := old.value()
			if c.fills(r, t.Action) {
				v = emptyTotal(t)
			}
			values, empty = appendValue(values, v), appendValue(empty, emptyTotal(t))
		}
		if c.state.Full&r.bit() != 0 || !slices.Equal(values, empty) { // in a full rule, an absent key is unknown, not empty
			all = appendEntry(all, r.index, key, values)
		}
	}
	c.state.Totals = all
}

// fill adds the current step of the backfill to the totals of the rules in a.Filling. Steps come in any order, so event times decide which
// one gives a last value. That value becomes unknown if they cannot tell.
func (c *stepCheck) fill(a *statev1.ActionTotals) {
	for _, u := range c.set.byAction[c.Action] {
		if a.Filling&u.bit() == 0 {
			continue
		}
		key, why := c.key(u.rule)
		if why != nil {
			c.state.Incomplete |= u.bit()
			c.recordUnseenReason(u.rule, c.isOwnAction, marks.NoKey)
			continue
		}
		e := findEntry(c.state.Totals, u.index, key)
		totals, known := c.totals(make([]value, 0, 4), u.rule, e)
		if !known {
			continue
		}
		latest, first := c.latestFilledTime(u.rule, key)
		values := make([]byte, 0, 96)
		for i, t := range u.totals {
			v := c.totalWithStep(u.rule, t, totals[i])
			switch {
			case t.Action != c.Action || !isLast(t) || first:
			case latest == afterBackfill:
				v = totals[i]
			case latest == 0 || c.EventTime == 0 || latest == c.EventTime && v != totals[i]:
				v = value{unknown: &unknownReason{reason: noBackfillTime, field: t.Action}}
			case latest > c.EventTime:
				v = totals[i]
			}
			values = appendValue(values, v)
		}
		switch {
		case !c.storeTotals(u.rule, key, e, values):
		case first || latest != afterBackfill && latest != 0 && (c.EventTime == 0 || c.EventTime > latest):
			c.setLatestFilledTime(u.rule, key, c.EventTime)
		}
	}
}

// readsLast reports whether the rule reads a field or the time of the last step with the given action.
func (r *rule) readsLast(action string) bool {
	return slices.ContainsFunc(r.totals, func(t *typesv1.Instruction) bool { return t.Action == action && isLast(t) })
}

// latestFilledTime returns the latest event time among the steps with the current action that the open backfill has added to the totals of
// r and key. It is 0 if one of them had no time. first is set if there was no such step, or if r reads no last value of the action.
func (c *stepCheck) latestFilledTime(r *rule, key string) (at int64, first bool) {
	if !r.readsLast(c.Action) {
		return 0, true
	}
	e := findEntry(c.state.Partial.Times, r.index, c.timeKey(key))
	return int64(e.values.uvarint()), e.from == e.to
}

// setLatestFilledTime records at as the time of the latest step with the current action in the totals of r and key. It does nothing unless
// r reads a last value of the action.
func (c *stepCheck) setLatestFilledTime(r *rule, key string, at int64) {
	if r.readsLast(c.Action) {
		p, key := c.state.Partial, c.timeKey(key)
		e := findEntry(p.Times, r.index, key)
		p.Times = slices.Replace(p.Times, e.from, e.to, appendEntry(nil, r.index, key, binary.AppendUvarint(nil, uint64(at)))...)
	}
}

// timeKey returns the key of an entry in PartialTotals.Times: the current action, followed by the key of the rule.
func (c *stepCheck) timeKey(key string) string { return string(appendText(nil, c.Action)) + key }
