package mapping

import (
	"errors"
	"fmt"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/eventlog"
)

var errEmpty = errors.New("the value is empty")

// check keeps the first failure of a record. It follows each evaluation that may have given a value.
func (p *Mapper) check(x *expression, err error) {
	if dropped := p.record.Remainder; dropped != "" {
		p.warn(x, "%s, since whole numbers divide without their remainder: for the exact result, write a decimal, as in e.cents / 100.0 or "+
			"double(e.sum) / e.count; to drop the remainder, put int(...) around that", dropped)
		p.record.Remainder = ""
	}
	if p.record.NullText && x.key == "id" {
		p.warn(x, `a field is null, and becomes the text "null", so all such records name one instance: leave them out with when`)
	}
	p.record.NullText = false
	if err != nil && p.err == nil {
		p.err = fmt.Errorf("%s (%s): %w", x.label(), x.place, err)
	}
}

// holds evaluates a condition, or returns otherwise without one. A condition that lacks a field is false.
func (p *Mapper) holds(x *expression, otherwise bool) (_ bool, lacks error) {
	if x == nil {
		return otherwise, nil
	}
	holds, err := x.Holds(&p.record)
	if expr.IsMissing(err) {
		p.record.Remainder = ""
		return false, err
	}
	p.check(x, err)
	return holds, nil
}

func (p *Mapper) required(x *expression) string {
	text, err := x.Text(&p.record)
	p.check(x, err)
	return text
}

// name evaluates an identifier, a state or an action. It is empty without an expression.
func (p *Mapper) name(x *expression, valid func(field, v string) error) string {
	if x == nil {
		return ""
	}
	text, err := p.nameOf(x)
	p.check(x, err)
	p.check(x, valid("the value", text))
	return text
}

// nameOf is name without any check.
func (p *Mapper) nameOf(x *expression) (string, error) {
	text, isNumber, err := x.Value(&p.record)
	if isNumber {
		text = p.plain(x, text)
	}
	if x.key == "id" && p.numberIDs != eventlog.IDsByValue {
		if number := x.PaddedOperand(&p.record); number != "" {
			p.warn(x, "the expression reads the number %s without its last zeros: if those tell ids apart, write the ids as JSON strings; "+
				"otherwise give --number-ids value", number)
		}
	}
	return text, err
}

// optional evaluates a name that a record need not have.
func (p *Mapper) optional(x *expression) (text string, ok bool) {
	if x == nil {
		return "", false
	}
	text, err := p.nameOf(x)
	return text, p.present(x, err)
}

// present takes the error of an expression that need not have a value, and reports whether it has one.
func (p *Mapper) present(x *expression, err error) bool {
	if !expr.IsMissing(err) {
		p.check(x, err)
	}
	p.record.Remainder = ""
	p.noteValue(x, err == nil)
	return err == nil
}

// fields evaluates data or meta, without those that have no value.
func (p *Mapper) fields(list []*expression, valid func(map[string]string) error) map[string]string {
	if len(list) == 0 {
		return nil
	}
	fields := make(map[string]string, len(list))
	for _, x := range list {
		if p.leavesOut(x, fields) {
			continue
		}
		text, isNumber, err := x.Value(&p.record)
		if !p.present(x, err) {
			continue
		}
		if text, ok := p.field(x, text, isNumber); ok {
			fields[x.name] = text
		}
	}
	if err := valid(fields); err != nil && p.err == nil {
		p.err = list[0].place.wrap(err)
	}
	return fields
}

// eventTime returns when a record happened, or zero if neither it nor its source knows.
func (p *Mapper) eventTime(s *Step, r *source.Record) time.Time {
	if s.time == nil || r.Kind != source.Change || p.verbatim { // the time in a row is that of its last change
		return r.Time
	}
	text := p.required(s.time)
	if p.err != nil {
		return time.Time{}
	}
	at, err := p.values.EventTime(text)
	if err != nil {
		p.check(s.time, errors.New(asKeys.Replace(err.Error())))
	} else if at.IsZero() {
		return r.Time
	}
	return at
}
