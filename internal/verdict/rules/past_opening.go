package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyOpeningValues uses the opening values among the steps of a backfill to supply fields that the last step with the same action lacked,
// as when a mapping has begun to send another column. A step counts as opening values if it is the only one with its action, and stands for
// no counted row (its Once is 0).
func (c *stepCheck) applyOpeningValues(steps []*statev1.PastRow) {
	for _, row := range steps {
		isRival := func(other *statev1.PastRow) bool { return other != row && other.Action == row.Action }
		if row.Once != 0 || slices.ContainsFunc(steps, isRival) {
			continue
		}
		c.loadRow(row)
		for _, u := range c.set.byAction[row.Action] {
			// A rule that uses has() is left alone, since to has() a missing field is a fact.
			asks := slices.ContainsFunc(u.Program, func(in *typesv1.Instruction) bool { return in.Op == "has" })
			if !asks && !c.fills(u.rule, row.Action) {
				c.completeLasts(u.rule)
			}
		}
	}
}

// completeLasts replaces each last value of r that is unknown because a field was missing by the current step's value, if it has one.
func (c *stepCheck) completeLasts(r *rule) {
	key, why := c.key(r)
	e := findEntry(c.state.Totals, r.index, key)
	if why != nil || e.from == e.to {
		return
	}
	var values []byte
	rest, completed := e.values, false
	for _, t := range r.totals {
		v := rest.value()
		if t.Op == "last" && v.unknown != nil && v.unknown.reason == missing {
			if told := c.totalWithStep(r, t, v); told.unknown == nil {
				v, completed = told, true
			}
		}
		values = appendValue(values, v)
	}
	if completed {
		c.storeTotals(r, key, e, append(values, rest...))
	}
}
