package rules

import "slices"

// In an instance with holes, a last value has a date: the time from which a missing step may follow the step that has set it. A value
// loses its date when steps go unseen without a mark. The dates follow the values of their entry, and have the form of values.

// dates has a date for each value of an entry, or 0. It may be shorter.
type dates []int64

func (d dates) of(i int) int64 {
	if i >= len(d) {
		return 0
	}
	return d[i]
}

// with returns the dates with another one for a value. It may change d.
func (d dates) with(i int, at int64) dates {
	if d.of(i) == at {
		return d
	}
	d = append(d, make(dates, max(i+1-len(d), 0))...)
	d[i] = at
	return d
}

func (r reader) dates() (d dates) {
	for len(r) > 0 {
		d = append(d, r.value().n.clamped())
	}
	return d
}

func appendDates(b []byte, d dates) []byte {
	if !slices.ContainsFunc(d, func(at int64) bool { return at != 0 }) {
		return b
	}
	for _, at := range d {
		b = appendValue(b, value{n: numberOf(at)})
	}
	return b
}

// afterTotals returns what follows the values in an entry of the rule's totals, and afterPrevious in one of its recall.
func (r *rule) afterTotals(values reader) reader {
	for range r.totals {
		values.value()
	}
	return values
}

func (r *rule) afterPrevious(values reader) reader {
	for range r.previous {
		values.recalled()
	}
	return values
}

// date returns that of the values which the step sets. The step has Holes.
func (c *check) date() int64 {
	isWhole := len(c.Holes.Missing()) == 0 && !HasUnseen(c.state)
	if c.Unplaced || c.undated || isWhole {
		return 0
	}
	return max(c.Holes.Since(c.Seq), 0)
}

// datesWithStep returns the dates of an entry of the totals, once the step is added to it.
func (c *check) datesWithStep(r *rule, e entry) dates {
	if c.Holes == nil {
		return nil
	}
	d := r.afterTotals(e.values).dates()
	for i, t := range r.totals {
		if isLast(t) && t.Action == c.Action {
			d = d.with(i, c.date())
		}
	}
	return d
}

// undate returns totals in which the last values of some actions have no date for the rule.
func (r *rule) undate(totals []byte, some func(action string) bool) []byte {
	return r.rewrite(totals, func(values reader) []byte {
		rest := r.afterTotals(values)
		d := rest.dates()
		for i, t := range r.totals {
			if some(t.Action) {
				d = d.with(i, 0)
			}
		}
		return appendDates(slices.Clone(values[:len(values)-len(rest)]), d)
	})
}

// rewrite returns a list of entries in which those of the rule have changed. An entry goes if its change is nil.
func (r *rule) rewrite(entries []byte, change func(values reader) []byte) (list []byte) {
	for rest := reader(entries); len(rest) > 0; {
		n, key, values := int(rest.number()), rest.bytes(), rest.bytes()
		if n == r.index && string(key) != lostKey {
			values = change(values)
		}
		if values != nil {
			list = appendEntry(list, n, key, values)
		}
	}
	return list
}
