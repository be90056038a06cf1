package mapping

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
)

var errEmpty = errors.New("the value is empty")

// check keeps the first failure of a record.
func (p *Mapper) check(x *expression, err error) {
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
	text := p.required(x)
	p.check(x, valid("the value", text))
	return text
}

func (p *Mapper) optional(x *expression) (text string, ok bool) {
	if x == nil {
		return "", false
	}
	text, err := x.Text(&p.record)
	return text, p.present(x, err)
}

// present takes the error of an expression that need not have a value, and reports whether it has one.
func (p *Mapper) present(x *expression, err error) bool {
	if !expr.IsMissing(err) {
		p.check(x, err)
	}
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
		if text, ok := p.optional(x); ok {
			fields[x.name] = text
		}
	}
	if err := valid(fields); err != nil && p.err == nil {
		p.err = list[0].place.wrap(err)
	}
	return fields
}

// timeLayouts are RFC 3339 and what databases make of it. Each also takes fractions of a second.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05"}

// parseTime reads a time, in UTC unless it has an offset, or a number of seconds, milliseconds, microseconds or
// nanoseconds since 1970. The size of the number tells the unit, for all times from 1973 on.
func parseTime(text string) (time.Time, error) {
	number := text
	if strings.ContainsAny(text, "eE") { // as Java writes seconds
		if f, err := strconv.ParseFloat(text, 64); err == nil {
			number = strconv.FormatFloat(f, 'f', -1, 64)
		}
	}
	whole, fraction, _ := strings.Cut(number, ".")
	if strings.Trim(whole, digits) == "" && strings.Trim(fraction, digits) == "" {
		n, err := strconv.ParseUint(whole, 10, 63)
		if err != nil {
			return time.Time{}, noTime(text)
		}
		unit := time.Second
		for limit := uint64(1e11); unit > 1 && n >= limit; limit *= 1000 {
			unit /= 1000
		}
		billionths, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
		perSecond := uint64(time.Second / unit)
		return time.Unix(int64(n/perSecond), int64(n%perSecond)*int64(unit)+billionths/int64(perSecond)), nil
	}
	for _, layout := range timeLayouts {
		if at, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil {
			return at, nil
		}
	}
	return time.Time{}, noTime(text)
}

const digits = "0123456789"

func noTime(text string) error {
	return fmt.Errorf("%.40q is no time: give one like 2026-01-31T18:00:00Z, or a number since 1970", text)
}
