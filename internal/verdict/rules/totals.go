package rules

import (
	"encoding/binary"
	"slices"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file encodes the totals of an instance. RuleState.Totals is a list of entries, one for each rule and key. An entry has the position
// of the rule, the key, and a value for each element of program.totals.
//
// An unknown value is encoded as its reason, followed by the field, the text and the step to blame. A known value is 0, followed by the two
// halves of its number and by its text. Numbers are varints. A text, the key and the values of an entry are each preceded by their length.

// entryReader decodes a list of entries, such as the totals or the recall, or the values of one entry. It holds the bytes that are still
// unread, and each method consumes what it returns. Past the end, it returns zeros.
type entryReader []byte

func (r *entryReader) uvarint() uint64 {
	v, n := binary.Uvarint(*r)
	if n <= 0 {
		n = len(*r)
	}
	*r = (*r)[n:]
	return v
}

// bytes returns the next length-prefixed byte string, without copying it.
func (r *entryReader) bytes() []byte {
	n := r.uvarint()
	first := (*r)[:min(n, uint64(len(*r)))]
	*r = (*r)[len(first):]
	return first
}

// appendBytes appends the length of s and then s to b.
func appendBytes[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// value decodes the next value, which appendValue has written.
func (r *entryReader) value() value {
	if reason := typesv1.UncheckedReason(r.uvarint()); reason != 0 {
		return value{unknown: &unknownReason{reason: reason, field: string(r.bytes()), text: string(r.bytes()), seq: r.uvarint()}}
	}
	return value{n: number{int64(r.uvarint()), r.uvarint()}, text: string(r.bytes())}
}

// appendValue appends the encoding of v, which may be unknown, to b.
func appendValue(b []byte, v value) []byte {
	if why := v.unknown; why != nil {
		return binary.AppendUvarint(appendBytes(appendBytes(append(b, byte(why.reason)), why.field), why.text), why.seq)
	}
	return appendBytes(binary.AppendUvarint(binary.AppendUvarint(append(b, 0), uint64(v.n.hi)), v.n.lo), v.text)
}

// entryLocation says where the entry of one rule and key lies in an encoded list, such as the totals or the recall. The entry is
// list[from:to], and values has its encoded values. If there is no such entry yet, from and to are both the end of the list, so that
// replacing the range appends one. A change of the list makes the location invalid.
type entryLocation struct {
	from, to int
	values   entryReader
	// keysBefore counts the entries with a non-empty key, of any rule, that precede this one.
	keysBefore int
}

// findEntry returns the location of the entry for a rule's position and a key in an encoded list of entries.
func findEntry(totals []byte, rule int, key string) (e entryLocation) {
	for r := entryReader(totals); len(r) > 0; e.from = e.to {
		n, k, values := r.uvarint(), r.bytes(), r.bytes()
		if e.to = len(totals) - len(r); n == uint64(rule) && string(k) == key {
			e.values = values
			break
		}
		e.keysBefore += min(len(k), 1)
	}
	return e
}

// fits reports whether list stays within spec.MaxTotalsBytes and spec.MaxKeys if the encoded entry next, for key, replaces the one at e.
func (e entryLocation) fits(list []byte, key string, next []byte) bool {
	return len(list)-(e.to-e.from)+len(next) <= spec.MaxTotalsBytes && (key == "" || e.keysBefore < spec.MaxKeys)
}

// totals decodes the totals of rule r in entry e, and appends them to list. known is false, and the values are unknown, if the rule does
// not count for this key: it has exceeded the limits, or has given up counting below feature.Bounds.
func (c *stepCheck) totals(list []value, r *rule, e entryLocation) (_ []value, known bool) {
	var lost *unknownReason
	switch {
	case c.state.Incomplete&r.bit() != 0 && !c.Bounds:
		lost = &unknownReason{reason: noTotals}
	case e.from == e.to && c.state.Full&r.bit() != 0:
		lost = &unknownReason{reason: overLimit}
	}
	for _, t := range r.totals {
		switch {
		case lost != nil:
			list = append(list, value{unknown: lost})
		case e.from == e.to:
			list = append(list, emptyTotal(t))
		default:
			list = append(list, e.values.value())
		}
	}
	return list, lost == nil
}

// isLast reports whether a total is a last value: a field or the time of the last step with an action, as opposed to a count or a sum.
func isLast(t *typesv1.Instruction) bool { return t.Op == "last" || t.Op == "last_time" }

// emptyTotal returns the value of total t before any step with its action: 0 for a count or a sum, and unknown for a last value.
func emptyTotal(t *typesv1.Instruction) value {
	if isLast(t) {
		return value{unknown: &unknownReason{reason: noStep, field: t.Action}}
	}
	return value{}
}

// totalWithStep returns the value of total t after the current step, given its value v before. That is v if the step has another action.
func (c *stepCheck) totalWithStep(r *rule, t *typesv1.Instruction, v value) value {
	switch {
	case t.Action != c.Action:
		return v
	case t.Op == "count":
		return v.plus(value{n: number{lo: unit}})
	case len(t.Term) > 0:
		return v.plus(evaluate(r.terms[t], c.Step, nil, nil))
	case t.Op == "sum":
		return v.plus(c.data(t.Field, t.Type))
	case t.Op == "last":
		return c.data(t.Field, t.Type)
	}
	return c.timeValue()
}

// addToTotals adds the current step to totals, the values in entry e for r and key, and stores the result. It returns false if the entry
// would exceed the limits.
func (c *stepCheck) addToTotals(r *rule, key string, e entryLocation, totals []value) bool {
	values := make([]byte, 0, 96)
	for i, t := range r.totals {
		values = appendValue(values, c.totalWithStep(r, t, totals[i]))
	}
	fits := c.storeTotals(r, key, e, appendDates(values, c.datesWithStep(r, e)))
	if fits && c.state.Partial != nil && c.fills(r, c.Action) {
		c.setLatestFilledTime(r, key, afterBackfill)
	}
	return fits
}

// appendEntry appends an entry to an encoded list: the position of its rule, its key, and its encoded values.
func appendEntry[T string | []byte](b []byte, rule int, key T, values []byte) []byte {
	return appendBytes(appendBytes(append(b, byte(rule)), key), values)
}

// storeTotals writes values into e, the entry of r and key in the totals. If that would exceed the limits, it removes the entry, flags the
// rule as full and returns false. The rule has no totals for the key from then on.
func (c *stepCheck) storeTotals(r *rule, key string, e entryLocation, values []byte) bool {
	next := appendEntry(make([]byte, 0, 160), r.index, key, values)
	fits := e.fits(c.state.Totals, key, next)
	if !fits {
		c.state.Full |= r.bit()
		next = nil
	}
	c.state.Totals = slices.Replace(c.state.Totals, e.from, e.to, next...)
	return fits
}
