package rules

import "slices"

// This file keeps the dates of last values in an instance with missing or unseen steps. The date of a value, such as last.pay.amount, is
// the time from which a missing step may have come after the step that set the value. A missing step from before that date cannot have
// overwritten the value. A value loses its date when steps go unseen that have no missing step's entry, as in a gap.
//
// In a stored entry of the totals or of the previous values, the dates follow the values and are encoded like them.

// lastValueDates has a date for each value of one stored entry of a rule: the time, in Unix nanoseconds, from which a missing step may have
// overwritten that value. 0 means no date, and trailing zeros may be left out.
type lastValueDates []int64

// of returns the date of the value at index i, or 0 if it has none.
func (d lastValueDates) of(i int) int64 {
	if i >= len(d) {
		return 0
	}
	return d[i]
}

// with returns the dates with at as the date of the value at index i. It may change d.
func (d lastValueDates) with(i int, at int64) lastValueDates {
	if d.of(i) == at {
		return d
	}
	d = append(d, make(lastValueDates, max(i+1-len(d), 0))...)
	d[i] = at
	return d
}

// dates decodes the remaining bytes of an entry as the dates of its values.
func (r entryReader) dates() (d lastValueDates) {
	for len(r) > 0 {
		d = append(d, r.value().n.clamped())
	}
	return d
}

// appendDates appends the encoded dates to b. It appends nothing if all dates are 0.
func appendDates(b []byte, d lastValueDates) []byte {
	if !slices.ContainsFunc(d, func(at int64) bool { return at != 0 }) {
		return b
	}
	for _, at := range d {
		b = appendValue(b, value{n: numberOf(at)})
	}
	return b
}

// afterTotals skips the values in an entry of the rule's totals, and returns the rest, which holds their dates.
func (r *rule) afterTotals(values entryReader) entryReader {
	for range r.totals {
		values.value()
	}
	return values
}

// afterPrevious skips the values in an entry of the rule's previous values, and returns the rest, which holds their dates.
func (r *rule) afterPrevious(values entryReader) entryReader {
	for range r.previous {
		values.previousValue()
	}
	return values
}

// date returns the date for the last values that the step sets: the time from which a missing step may have come after this step. It
// returns 0 if the instance lacks no steps, or if the step may not truly be the last. The step must have a MissingStepInfo.
func (c *stepCheck) date() int64 {
	isWhole := len(c.MissingBefore.Missing()) == 0 && !HasUnseen(c.state)
	if c.Unranked || c.undated || isWhole {
		return 0
	}
	return max(c.MissingBefore.Since(c.Seq), 0)
}

// datesWithStep returns the dates for the entry e of a rule's totals after the step is added: each last value that the step sets gets the
// step's date. It returns nil if the step has no MissingStepInfo.
func (c *stepCheck) datesWithStep(r *rule, e entryLocation) lastValueDates {
	if c.MissingBefore == nil {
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

// undate returns a copy of the encoded totals in which the rule's last values have no date, for the actions that some accepts.
func (r *rule) undate(totals []byte, some func(action string) bool) []byte {
	return r.rewriteEntries(totals, func(values entryReader) []byte {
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

// rewriteEntries returns a copy of a list of encoded entries in which change has replaced the values of each entry of the rule, except the
// entry with lostKey. An entry is dropped if change returns nil.
func (r *rule) rewriteEntries(entries []byte, change func(values entryReader) []byte) (list []byte) {
	for rest := entryReader(entries); len(rest) > 0; {
		n, key, values := int(rest.uvarint()), rest.bytes(), rest.bytes()
		if n == r.index && string(key) != lostKey {
			values = change(values)
		}
		if values != nil {
			list = appendEntry(list, n, key, values)
		}
	}
	return list
}
