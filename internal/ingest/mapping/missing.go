package mapping

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// An unknown value may be the new name of a value that a step waits for. It stands for a missing step only if it is what its record
// has to tell. An update tells the values that it changes. Any other record tells one thing, and a step that has chosen it says what.

// A change is a record, with the rows to which keys have led before it and after it.
type change struct {
	record    jsonrecords.Value
	then, now Lookup
}

// The results of opOf for an insert and an update.
const insert, update = "c", "u"

var flatOpPath = jsonrecords.PathOf("__op")

// opOf returns Debezium's letter for what a record does to a row, or "" if the record is not about a row.
func opOf(record jsonrecords.Value) string {
	op := cmp.Or(record.Get(flatOpPath), record.Get(opPath)).Text()
	if len(op) != 1 {
		return ""
	}
	return op
}

func withOp(record jsonrecords.Value, op string) jsonrecords.Value {
	quoted := jsonrecords.Value(`"` + op + `"`)
	return record.With("op", quoted).With("__op", quoted).Resolved()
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
	if opOf(c.record) == update {
		if !p.keepsValues(s, by, c) {
			return by
		}
		couldBeStep := func(old *Mapper) bool {
			could, _ := old.couldHold(s, s.terms)
			return could
		}
		if p.didBefore(s, c, couldBeStep) {
			return nil
		}
	}
	if p.isChosen(s, by, c) {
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

// isChosen reports whether another step of the specification has chosen the record, or the element of a list, that has an unknown value.
func (p *Mapper) isChosen(s *Step, v *vocabulary, c change) bool {
	from := originOf(c.record)
	return slices.ContainsFunc(p.m.Steps, func(o *Step) bool {
		switch {
		case o == s || o.Spec != s.Spec || !o.admits(from):
			return false
		case v.Subject.ReadsItem():
			return o.hasListOf(s) && slices.ContainsFunc(o.fieldsBeyond(s, c), expr.InItem) && meets(o.when.Expr, p.record)
		}
		return p.inAnyCase(o, c.record, c.now, func(q *Mapper) bool { return q.chooses(o, s, c) })
	})
}

// chooses reports whether the present record is a step o for a reason that not every record of the step s has: the row has become
// a fact, the condition asks for a field of its own, or the record is an insert and an update would not do.
func (p *Mapper) chooses(o, s *Step, c change) bool {
	holds := func(q *Mapper) bool { return o.when == nil || meets(o.when.Expr, q.record) }
	switch {
	case !holds(p) || p.quietly(o.id.Expr) == "":
		return false
	case o.once:
		return opOf(c.record) == insert || !p.didBefore(o, c, holds)
	case len(o.fieldsBeyond(s, c)) > 0:
		return true
	}
	return opOf(c.record) == insert && (p.needsInsert(o.when) || p.needsInsert(o.begins))
}

// fieldsBeyond returns the fields of the application that the condition of a step reads, and that another step does not need anyway.
func (s *Step) fieldsBeyond(other *Step, c change) [][]string {
	if s.when == nil {
		return nil
	}
	needed := slices.Concat(other.when.Paths(), other.id.Paths())
	return slices.DeleteFunc(slices.Clone(s.when.Paths()), func(path []string) bool {
		isOp := path[0] == "op" && opOf(c.record) != ""
		leadsTo := func(field []string) bool { return len(field) >= len(path) && slices.Equal(field[:len(path)], path) }
		return isOp || inEnvelope(path) || slices.ContainsFunc(needed, leadsTo)
	})
}

// needsInsert reports whether a condition holds for the present insert, and would not if the row were saved again. x may be nil.
func (p *Mapper) needsInsert(x *expression) bool {
	if x == nil || !meets(x.Expr, p.record) {
		return false
	}
	savedAgain := withOp(p.record.JSON.With("before", cmp.Or(p.record.JSON.Get(afterPath), "null")), update)
	return !meets(x.Expr, expr.Record{JSON: savedAgain})
}

// InsertMayMiss reports whether an unknown value in the record of an insert stands for a missing step of a fact.
func (p *Mapper) InsertMayMiss(f *Fact, record jsonrecords.Value, find Lookup) bool {
	return p.mayMiss(f, change{record: record, then: find, now: find})
}

// UpdateMayMiss is InsertMayMiss for the rows before and after an update. old is "" if it is not known.
func (p *Mapper) UpdateMayMiss(f *Fact, old, row jsonrecords.Value, then, now Lookup) bool {
	const form = `{"op":"u","before":%s,"after":%s,"source":{"schema":%q,"table":%q}}`
	record := fmt.Sprintf(form, cmp.Or(old, "null"), row, f.schema, f.Table)
	return p.mayMiss(f, change{record: jsonrecords.Value(record), then: then, now: now})
}

func (p *Mapper) mayMiss(f *Fact, c change) bool {
	misses := func(q *Mapper) bool { return q.quietly(f.id.Expr) != "" && q.missingBy(f.Step, c) != nil }
	return p.inAnyCase(f.Step, c.record, c.now, misses)
}
