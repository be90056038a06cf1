package rules

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file checks a backfill, the steps that a source reports from existing rows, against the rules that read totals. Nobody knows the
// order of those steps, and to try all orders would take too long. So a step is blamed only if it breaks a rule in the extreme orders:
// after all steps of the other actions, and before all of them. The same goes for the other steps of its own action, unless it must have
// been the last.
//
// So two refunds of 60 for a payment of 100 break a limit on refunds. A refund and a cancellation do not break count.cancel == 0, since the
// refund may have come first. Rows tell no state, so a result that depends on the state is unchecked.

// maxKeptBytes bounds the size of the steps that an unfinished backfill keeps, to check them when its last part arrives.
const maxKeptBytes = 64 << 10

// checksRows reports whether backfilled steps with the action are checked against the rule: it has a require for the action, and reads
// totals. Rules with for_every are left out, since no key fails in the order in which a row precedes all others.
func (u actionRole) checksRows() bool {
	return u.triggers && len(u.Expect)+len(u.ForEvery) == 0 && len(u.totals) > 0
}

// limitKeptRows drops the steps that an unfinished backfill keeps if they exceed maxKeptBytes, and records that they cannot be checked.
func limitKeptRows(p *statev1.PartialTotals) {
	size := 0
	for _, row := range p.Steps {
		size += row.SizeVT()
	}
	if size > maxKeptBytes {
		p.Steps, p.TooMany = nil, true
	}
}

// checkRows checks the steps of a complete backfill against the rules. A rule gets at most one finding, and none of a kind that it has
// already had for the instance. seq, the instance's last step, goes into the findings. If mends is set, a rule stops being unchecked once
// rows of all its actions were checked.
func (c *stepCheck) checkRows(seq uint64, mends bool) {
	p := c.state.Partial
	slices.SortStableFunc(p.Steps, func(a, b *statev1.PastRow) int { // rows without a time first, then from latest to earliest
		return cmp.Or(cmp.Compare(min(uint64(a.EventTime), 1), min(uint64(b.EventTime), 1)), cmp.Compare(b.EventTime, a.EventTime))
	})
	for _, r := range c.set.rules {
		var why *unknownReason
		var action string
		checked := 0
		for _, a := range p.Actions {
			if c.state.Broken&r.bit() != 0 || !a.Whole && a.Filling&r.bit() == 0 || !(actionRole{rule: r, triggers: slices.Contains(r.Actions, a.Action)}).checksRows() {
				continue
			}
			if slices.ContainsFunc(p.Steps, func(row *statev1.PastRow) bool { return row.Action == a.Action }) {
				checked++
			}
			if unchecked := c.checkAction(r, a.Action); why == nil {
				why, action = unchecked, a.Action
			}
		}
		if mends && why == nil && checked == len(r.Actions) {
			c.state.Unchecked &^= r.bit()
		}
		if why != nil && (c.state.Broken|c.state.Unchecked)&r.bit() == 0 {
			c.Action = action
			c.uncheck(r, why)
		}
	}
	for _, f := range c.findings {
		f.Seq, f.ExistingRows = seq, true
	}
}

// checkFinal checks the rules for the final action of a backfill. That action counts as coming after all backfilled steps, so their order
// does not matter. action may be empty, and state is the instance's present state. A rule gets no finding of a kind that it has already had
// for the instance.
func (c *stepCheck) checkFinal(action, state string) {
	c.Action, c.Data, c.EventTime, c.To = action, "", 0, state
	for _, u := range c.set.byAction[action] {
		var why *unknownReason
		switch {
		case c.state.Broken&u.bit() != 0:
		case u.triggers && len(u.ForEvery) > 0:
			why = c.requireEvery(u.rule)
		case u.checksRows():
			why = c.requireFinal(u.rule)
		}
		if why != nil && c.state.Unchecked&u.bit() == 0 {
			c.uncheck(u.rule, why)
		}
	}
	c.To = "" // the states after the backfilled steps are unknown
}

// requireFinal checks the final action of a backfill against a rule without for_every, using the totals of all backfilled steps. It returns
// why the rule is unchecked, or nil.
func (c *stepCheck) requireFinal(r *rule) *unknownReason {
	key, why := c.key(r)
	if why != nil {
		return why
	}
	e := findEntry(c.state.Totals, r.index, key)
	totals, _ := c.totals(make([]value, 0, 4), r, e)
	return c.trigger(r, key, c.earlierValuesOf(r, key, e, totals))
}

// checkAction checks the backfilled steps with one action against a rule, until a step breaks it. It returns why some of the steps are
// unchecked, or nil.
func (c *stepCheck) checkAction(r *rule, action string) (why *unknownReason) {
	if c.state.Partial.TooMany {
		return &unknownReason{reason: overLimit, field: action}
	}
	var keys []string
	byKey := map[string][]*statev1.PastRow{}
	for _, row := range c.state.Partial.Steps {
		if row.Action != action {
			continue
		}
		c.loadRow(row)
		key, unknown := c.key(r)
		if unknown != nil && r.exempts(c.Step, stepOperands) {
			continue
		}
		if why = cmp.Or(why, unknown); unknown != nil {
			continue
		}
		if byKey[key] == nil {
			keys = append(keys, key)
		}
		byKey[key] = append(byKey[key], row)
	}
	for _, key := range keys {
		totals, _ := c.totals(make([]value, 0, 4), r, findEntry(c.state.Totals, r.index, key))
		g := rowGroup{c, r, byKey[key], c.visibleTotals(r, totals), make([]value, len(totals))}
		blamed, unknown := g.findBreakingRow()
		if why = cmp.Or(why, unknown); blamed >= 0 {
			c.require(r, key, earlierValues{values: g.totalsBefore(blamed, true, true)})
			break
		}
	}
	return why
}

// A rowGroup holds the backfilled steps with one action and one key, to check them against one rule. rows has the steps without a time
// first, and then the others from latest to earliest. totals has the rule's totals after all steps, and scratch is the buffer of
// totalsBefore.
type rowGroup struct {
	*stepCheck
	rule            *rule
	rows            []*statev1.PastRow
	totals, scratch []value
}

// findBreakingRow returns the index of a row that breaks the rule in all extreme orders, or 0 if each row that may have been the last
// breaks the rule as the last. Otherwise it returns -1, and why a row is unchecked if any is.
func (g rowGroup) findBreakingRow() (blamed int, why *unknownReason) {
	lastBreaks := true
	for i, row := range g.rows {
		breaks := func(own, others bool) bool {
			return g.rule.holds(g.Step, g.totalsBefore(i, own, others)) == truth(false)
		}
		totals := g.totalsBefore(i, true, true)
		v := g.rule.holds(g.Step, totals)
		if g.rule.selects(g.Step, totals) == truth(true) {
			g.recordSigns(g.rule, totals)
		}
		asLast := v == truth(false) && breaks(true, false)
		if asLast && breaks(false, true) && breaks(false, false) {
			return i, nil
		}
		if newest := g.rows[0].EventTime; newest == 0 || row.EventTime == newest {
			lastBreaks = lastBreaks && asLast
		}
		why = cmp.Or(why, v.unknown)
	}
	if lastBreaks {
		return 0, nil
	}
	return -1, why
}

// totalsBefore makes row i the step that expressions read, and returns the rule's totals before that row in one extreme order. own puts the
// rest of the group before the row, and others the steps of all other actions. The result is valid until the next call.
func (g rowGroup) totalsBefore(i int, own, others bool) []value {
	for n, t := range g.rule.totals {
		v, same := g.totals[n], t.Action == g.rows[i].Action
		switch {
		case same && !own, !same && !others:
			v = emptyTotal(t)
		case !same:
		case isLast(t):
			v = g.lastValueWithout(i, t)
		default:
			g.loadRow(g.rows[i])
			term := g.totalWithStep(g.rule, t, value{})
			v = combine("-", v, term)
		}
		g.scratch[n] = v
	}
	g.loadRow(g.rows[i])
	return g.scratch
}

// lastValueWithout returns the value of t, a last value or last time, if row i is left out of the group. The value is unknown if the times
// of the other rows do not tell which was the last.
func (g rowGroup) lastValueWithout(i int, t *typesv1.Instruction) value {
	v, seen := emptyTotal(t), false
	var latest int64
	for n, row := range g.rows[:min(len(g.rows), 3)] {
		switch {
		case n == i:
		case !seen:
			g.loadRow(row)
			v, latest, seen = g.totalWithStep(g.rule, t, v), row.EventTime, true
		case latest == 0 || latest == row.EventTime:
			return value{unknown: &unknownReason{reason: noBackfillTime, field: t.Action}}
		}
	}
	return v
}
