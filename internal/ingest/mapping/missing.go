package mapping

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// An unknown value may be the new name of a value that a step waits for. It stands for a missing step only if it is what its record
// has to tell. An insert tells all values of its row, and an update those that it changes. An event tells one thing, and a step that has
// chosen it says what.

// A change is a record, with the rows to which keys have led before it and after it.
type change struct {
	record    jsonrecords.Value
	then, now Lookup
}

// update is the result of opOf for an update.
const update = "u"

var flatOpPath = jsonrecords.PathOf("__op")

// opOf returns Debezium's letter for what a record does to a row, or "" if the record is not about a row.
func opOf(record jsonrecords.Value) string {
	op := cmp.Or(record.Get(flatOpPath), record.Get(opPath)).Text()
	if len(op) != 1 {
		return ""
	}
	return op
}

// earlier returns the record with the old row in the place of the new one. Without an old row, that place has null.
func (c change) earlier() jsonrecords.Value {
	return c.record.With("after", cmp.Or(c.record.Get(before), "null")).Resolved()
}

// missingBy returns the vocabulary of an unknown value for which a step may be missing, or nil. The present record is that of the
// change, with the rows and the element that the step reads.
func (p *Mapper) missingBy(s *Step, c change) *vocabulary {
	could, by := p.couldHold(s, s.terms)
	if !could || by == nil {
		return nil
	}
	couldBeStep := func(old *Mapper) bool {
		could, _ := old.couldHold(s, s.terms)
		return could
	}
	isOldNews := opOf(c.record) == update && p.keepsValues(s, by, c) && p.didBefore(s, c, couldBeStep)
	if isOldNews {
		return nil
	}
	return by
}

// keepsValues reports whether an update is known to leave the values as they were by which a step chooses. v is that of the unknown one.
func (p *Mapper) keepsValues(s *Step, v *vocabulary, c change) bool {
	outsideRow := func(path []string) bool { return path[0] != "after" }
	if slices.ContainsFunc(v.Subject.Paths(), outsideRow) || c.record.Get(before).Kind() != jsonrecords.Object {
		return false
	}
	if v.joined && !s.once { // only a fact has the rows to which its keys have led
		return false
	}
	values := p.choiceValues(s)
	return p.inAnyCase(s, c.earlier(), c.then, func(old *Mapper) bool { return slices.Equal(old.choiceValues(s), values) })
}

// choiceValues returns the value of the present record for each vocabulary of a step. An unreadable one is "".
func (p *Mapper) choiceValues(s *Step) (values []string) {
	for _, v := range s.vocabularies {
		values = append(values, p.quietly(v.Subject))
	}
	return values
}

// quietly evaluates a text on a copy of the present record, so that it causes no warning. It returns "" if that fails.
func (p *Mapper) quietly(x *expr.Expr) string {
	record := p.record
	text, _ := x.Text(&record)
	return text
}

// didBefore reports whether the old row of a change has passed a test, and has led to the same instance as the present record.
func (p *Mapper) didBefore(s *Step, c change, test func(old *Mapper) bool) bool {
	id := p.quietly(s.id.Expr)
	return p.inAnyCase(s, c.earlier(), c.then, func(old *Mapper) bool { return old.quietly(s.id.Expr) == id && test(old) })
}

// inAnyCase reports whether a record passes a test, with any of the rows to which the keys of a step lead. The present record stays.
func (p *Mapper) inAnyCase(s *Step, record jsonrecords.Value, find Lookup, test func(*Mapper) bool) (passes bool) {
	other := *p
	other.record, other.err = expr.Record{JSON: record}, nil
	other.eachJoined(s, find, func() { passes = passes || test(&other) })
	return passes
}

// isChosen reports whether another step of the specification has chosen the present event, or the element of its list, that has an
// unknown value. The condition of that step must ask for a field of its own.
func (p *Mapper) isChosen(s *Step, v *vocabulary) bool {
	from := originOf(p.record.JSON)
	return slices.ContainsFunc(p.m.Steps, func(o *Step) bool {
		switch {
		case o == s || o.Spec != s.Spec || !o.admits(from):
			return false
		case v.Subject.ReadsItem():
			return o.hasListOf(s) && slices.ContainsFunc(o.fieldsBeyond(s), expr.InItem) && meets(o.when.Expr, p.record)
		}
		chooses := func(q *Mapper) bool { return meets(o.when.Expr, q.record) && q.quietly(o.id.Expr) != "" }
		return len(o.fieldsBeyond(s)) > 0 && p.inAnyCase(o, p.record.JSON, nil, chooses)
	})
}

// fieldsBeyond returns the fields of the application that the condition of a step reads, and that another step does not need anyway.
func (s *Step) fieldsBeyond(other *Step) [][]string {
	if s.when == nil {
		return nil
	}
	needed := slices.Concat(other.when.Paths(), other.id.Paths())
	return slices.DeleteFunc(slices.Clone(s.when.Paths()), func(path []string) bool {
		leadsTo := func(field []string) bool { return len(field) >= len(path) && slices.Equal(field[:len(path)], path) }
		return inEnvelope(path) || slices.ContainsFunc(needed, leadsTo)
	})
}

// MayMiss reports whether an unknown value in a changed row stands for a missing step of a fact. old is "" if the row is new, or its
// old values are not known.
func (p *Mapper) MayMiss(f *Fact, old, row jsonrecords.Value, then, now Lookup) bool {
	const form = `{"op":"u","before":%s,"after":%s,"source":{"schema":%q,"table":%q}}`
	record := fmt.Sprintf(form, cmp.Or(old, "null"), row, f.schema, f.Table)
	c := change{record: jsonrecords.Value(record), then: then, now: now}
	misses := func(q *Mapper) bool { return q.quietly(f.id.Expr) != "" && q.missingBy(f.Step, c) != nil }
	return p.inAnyCase(f.Step, c.record, now, misses)
}
