package rules

import (
	"encoding/binary"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// The totals of an instance are a list of entries, one for each rule and key. An entry has the position of the rule, the key, and
// the values of program.totals. A value has the reason why it is unknown and then the field, the text and the step to blame; or 0 and
// then the two halves of its number, and its text. Numbers are varints; texts, the key and the values follow their lengths.

// reader reads totals. Behind their end it reads zeros.
type reader []byte

func (r *reader) number() uint64 {
	v, n := binary.Uvarint(*r)
	if n <= 0 {
		n = len(*r)
	}
	*r = (*r)[n:]
	return v
}

func (r *reader) bytes() []byte {
	n := r.number()
	first := (*r)[:min(n, uint64(len(*r)))]
	*r = (*r)[len(first):]
	return first
}

func appendBytes[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (r *reader) value() value {
	if reason := typesv1.UncheckedReason(r.number()); reason != 0 {
		return value{unknown: &cause{reason: reason, field: string(r.bytes()), text: string(r.bytes()), seq: r.number()}}
	}
	return value{n: number{int64(r.number()), r.number()}, text: string(r.bytes())}
}

func appendValue(b []byte, v value) []byte {
	if why := v.unknown; why != nil {
		return binary.AppendUvarint(appendBytes(appendBytes(append(b, byte(why.reason)), why.field), why.text), why.seq)
	}
	return appendBytes(binary.AppendUvarint(binary.AppendUvarint(append(b, 0), uint64(v.n.hi)), v.n.lo), v.text)
}

// entry is the place of the totals of one rule and key. If there are none yet, it is empty and at the end.
type entry struct {
	from, to int
	values   reader
	// keys counts the entries with keys before it.
	keys int
}

func findEntry(totals []byte, rule int, key string) (e entry) {
	for r := reader(totals); len(r) > 0; e.from = e.to {
		n, k, values := r.number(), r.bytes(), r.bytes()
		if e.to = len(totals) - len(r); n == uint64(rule) && string(k) == key {
			e.values = values
			break
		}
		e.keys += min(len(k), 1)
	}
	return e
}

// fits reports whether a list is within its limits if next takes the place of the entry.
func (e entry) fits(list []byte, key string, next []byte) bool {
	return len(list)-(e.to-e.from)+len(next) <= spec.MaxTotalsBytes && (key == "" || e.keys < spec.MaxKeys)
}

// totals appends the totals of an entry to list. known is false if the rule does not count for its key.
func (c *check) totals(list []value, r *rule, e entry) (_ []value, known bool) {
	var lost *cause
	switch {
	case c.state.Incomplete&r.bit() != 0 && !c.Bounds:
		lost = &cause{reason: noTotals}
	case e.from == e.to && c.state.Full&r.bit() != 0:
		lost = &cause{reason: overLimit}
	}
	for _, t := range r.totals {
		switch {
		case lost != nil:
			list = append(list, value{unknown: lost})
		case e.from == e.to:
			list = append(list, noSteps(t))
		default:
			list = append(list, e.values.value())
		}
	}
	return list, lost == nil
}

func isLast(t *typesv1.Instruction) bool { return t.Op == "last" || t.Op == "last_time" }

// noSteps returns a total before the first step.
func noSteps(t *typesv1.Instruction) value {
	if isLast(t) {
		return value{unknown: &cause{reason: noStep, field: t.Action}}
	}
	return value{}
}

// counted returns a total with the step.
func (c *check) counted(r *rule, t *typesv1.Instruction, v value) value {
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

// add adds the step to totals. It returns the result of store.
func (c *check) add(r *rule, key string, e entry, totals []value) bool {
	values := make([]byte, 0, 96)
	for i, t := range r.totals {
		values = appendValue(values, c.counted(r, t, totals[i]))
	}
	fits := c.store(r, key, e, appendDates(values, c.datesWithStep(r, e)))
	if fits && c.state.Partial != nil && c.fills(r, c.Action) {
		c.setLatest(r, key, afterPast)
	}
	return fits
}

func appendEntry[T string | []byte](b []byte, rule int, key T, values []byte) []byte {
	return appendBytes(appendBytes(append(b, byte(rule)), key), values)
}

// store replaces an entry. It returns false if there is no room, and the rule has no totals for the key from then on.
func (c *check) store(r *rule, key string, e entry, values []byte) bool {
	next := appendEntry(make([]byte, 0, 160), r.index, key, values)
	fits := e.fits(c.state.Totals, key, next)
	if !fits {
		c.state.Full |= r.bit()
		next = nil
	}
	c.state.Totals = slices.Replace(c.state.Totals, e.from, e.to, next...)
	return fits
}
