package eventlog

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// IsPlaceholder reports whether a value is what some programs write into an empty cell. In a field that is no text, a placeholder is
// always missing. In a text, NA may also be North America, so its column decides.
func IsPlaceholder(value string) bool {
	switch value {
	case "NA", "N/A", "n/a", "n.a.", "None", ".":
		return true
	}
	return isDash(value)
}

// filling says what some cells of a column have.
type filling uint8

const (
	withValue filling = 1 << iota
	withPlaceholder
)

// textColumn finds out whether the placeholders in the column of a text field stand for empty cells.
type textColumn struct {
	field string
	at    int
	// hasEmpty means that the column has another way to write an empty cell.
	hasEmpty           bool
	byActivity, byCase []filling
	placeholders       example
}

// see looks at the row of an event.
func (c *textColumn) see(row []string, e *tableEvent) {
	if c.hasEmpty {
		return
	}
	value := clean(raw(row, c.at))
	c.hasEmpty = value == ""
	has := withValue
	if IsPlaceholder(value) {
		has = withPlaceholder
		c.placeholders.add(value, int(e.line))
	}
	c.byActivity = withFilling(c.byActivity, e.activity, has)
	c.byCase = withFilling(c.byCase, e.of, has)
}

func withFilling(list []filling, at uint32, has filling) []filling {
	for len(list) <= int(at) {
		list = append(list, 0)
	}
	list[at] |= has
	return list
}

// meansEmpty reports whether an activity has only placeholders, and most cases with a value also have a placeholder.
func (c *textColumn) meansEmpty() bool {
	if c.hasEmpty || !slices.Contains(c.byActivity, withPlaceholder) {
		return false
	}
	var cases [withValue + withPlaceholder + 1]int
	for _, has := range c.byCase {
		cases[has]++
	}
	return cases[withValue|withPlaceholder] > cases[withValue]
}

// settlePlaceholders finds the text fields whose placeholders are missing values. All rows have been seen.
func (s *tableSource) settlePlaceholders() {
	for _, c := range s.texts {
		if c.meansEmpty() {
			s.emptied = append(s.emptied, c.field)
			s.log.notes.say("%s: %q was read as an empty cell, since some activities have nothing else (first in line %d)", c.field, c.placeholders.text, c.placeholders.line)
		}
	}
	s.texts = nil
}

// dataOf returns the data of an event, without the placeholders that stand for empty cells.
func (s *tableSource) dataOf(event uint32) rules.Data {
	data := *s.data.at(event)
	if len(s.emptied) == 0 {
		return data
	}
	var kept []byte
	for name, text := range data.All() {
		if !IsPlaceholder(text) || !slices.Contains(s.emptied, s.log.FieldName(name)) {
			kept = rules.AppendField(kept, name, text)
		}
	}
	return rules.Data(kept)
}

// metaOf returns the first value that a case has in each column of metadata.
func (s *tableSource) metaOf(c *caseExtra) []string {
	if c.placeholders == nil {
		return c.meta
	}
	values := slices.Clone(c.placeholders)
	for i, m := range s.log.opts.Meta {
		isTyped := s.log.fields[m.Name()] != nil
		if s.log.allFields && values[i] != "" { // no type is declared yet, and a check with the mined type must read the same value
			isTyped = looksTyped(raw(c.meta, i), s.log.Notation())
		}
		if values[i] == "" || isTyped || slices.Contains(s.emptied, m.Name()) {
			values[i] = raw(c.meta, i)
		}
	}
	return values
}

// looksTyped reports whether a text can be read as a number, a time, a duration or a bool.
func looksTyped(text string, n Notation) bool {
	kinds := []typesv1.DataType{
		typesv1.DataType_DATA_TYPE_NUMBER, typesv1.DataType_DATA_TYPE_TIME, typesv1.DataType_DATA_TYPE_DURATION, typesv1.DataType_DATA_TYPE_BOOL,
	}
	return text != "" && slices.ContainsFunc(kinds, func(kind typesv1.DataType) bool {
		value, err := NewValues(n).Field("", kind).Read(text, false)
		return err == nil && rules.Valid(kind, value)
	})
}
