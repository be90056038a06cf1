package eventlog

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Field is a field that a specification declares.
type Field struct {
	Name string
	Type typesv1.DataType
	// OfEvent and OfCase say where the column with this name goes: to Event.Data, to Case.Meta, or to both. The column
	// "case:NAME", and in XES the attribute of the trace, always goes to Case.Meta.
	OfEvent, OfCase bool
}

// Declare reads the fields from the columns with their names, as far as the log has them and the options name no others.
// It also has their values written as rules read them. Call it before Cases.
func (l *Log) Declare(fields []Field) {
	l.types = map[string]typesv1.DataType{}
	for _, f := range fields {
		l.types[f.Name] = f.Type
		given := func(m Meta) bool { return m.Name() == f.Name }
		if f.OfEvent && !slices.ContainsFunc(l.opts.Data, given) {
			l.src.wantData(Meta{Key: f.Name, Column: f.Name})
		}
		if !slices.ContainsFunc(l.opts.Meta, given) && !l.src.wantMeta(Meta{Key: f.Name, Column: "case:" + f.Name}) && f.OfCase {
			l.src.wantMeta(Meta{Key: f.Name, Column: f.Name})
		}
	}
}

// optional returns the position of a column that the table need not have, or -1. Any record of JSON may be the first one with
// it, but the prefix "case:" is not expected there.
func (s *tableSource) optional(name string) int {
	at := column(s.header, name)
	if at >= 0 || s.json == nil || strings.HasPrefix(name, "case:") {
		return at
	}
	if paths := s.pathsTo(name); len(paths) == 1 {
		s.log.notes.say("reading the field %q from %q; --data and --meta name other columns", name, paths[0])
		return column(s.header, paths[0])
	}
	return s.expect("", name)
}

// pathsTo returns the columns of JSON whose paths end in a name.
func (s *tableSource) pathsTo(name string) (paths []string) {
	for _, path := range s.header {
		if strings.HasSuffix(strings.ToLower(path), "."+strings.ToLower(name)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// PathsTo returns the columns of JSON whose paths end in the name of a field. Declare reads such a column if it is the only one.
func (l *Log) PathsTo(field string) []string {
	if s, ok := l.src.(*tableSource); ok && s.json != nil {
		return s.pathsTo(field)
	}
	return nil
}

func (s *tableSource) wantData(m Meta) {
	if at := s.optional(m.Column); at >= 0 {
		s.dataAt, s.log.opts.Data = append(s.dataAt, at), append(s.log.opts.Data, m)
	}
}

func (s *tableSource) wantMeta(m Meta) bool {
	at := s.optional(m.Column)
	if at >= 0 {
		s.metaAt, s.log.opts.Meta = append(s.metaAt, at), append(s.log.opts.Meta, m)
	}
	return at >= 0
}

func (s *xesSource) wantData(m Meta) { s.log.opts.Data = append(s.log.opts.Data, m) }

func (s *xesSource) wantMeta(m Meta) bool {
	s.own.want(slices.Insert(s.own.wanted, 1+len(s.log.opts.Meta), m.Key)...)
	s.log.opts.Meta = append(s.log.opts.Meta, m)
	return true
}

// data checks the data of an event. cell returns the text for the i-th of Options.Data.
func (l *Log) data(line int, cell func(i int) string) (rules.Data, error) {
	fields := map[string]string{}
	for i, m := range l.opts.Data {
		if text := clean(cell(i)); text != "" {
			fields[m.Name()] = text
		}
	}
	if err := spec.CheckData(fields); err != nil {
		return "", l.fail(line, err, "the values cannot be kept with the step", "")
	}
	data := rules.DataOf(fields)
	return data, l.spend(len(data), line)
}

// keepData keeps the data of a row, whose event is added next.
func (s *tableSource) keepData(row []string, line int) error {
	data, err := s.log.data(line, func(i int) string { return raw(row, s.dataAt[i]) })
	if err != nil {
		return err
	}
	s.data.set(s.events.n, data)
	return s.log.spend(dataBytes, line)
}

// notation is how a log writes its values.
type notation struct {
	// times has read nothing yet.
	times timeColumn
	// forms are those that the timestamps of a table allow. They may decide whether 02/03/2026 in another column is in March.
	forms forms
}

// convert rewrites the values of declared fields as rules read them, and returns fields.
func (l *Log) convert(fields map[string]string) map[string]string {
	for name, text := range fields {
		switch l.types[name] {
		case typesv1.DataType_DATA_TYPE_TIME:
			if cleanTime(text) == "" {
				delete(fields, name)
			} else if t, ok := l.notation.time(text); ok {
				fields[name] = t.Format(time.RFC3339Nano)
			}
		case typesv1.DataType_DATA_TYPE_BOOL:
			if b, err := strconv.ParseBool(text); err == nil { // workbooks have 1 and 0, PostgreSQL t and f
				fields[name] = strconv.FormatBool(b)
			}
		case typesv1.DataType_DATA_TYPE_NUMBER:
			if !l.notation.times.isBook || !strings.Contains(text, ".") {
				continue
			}
			// A workbook stores 59.9 as 59.899999999999999, and shows 15 digits.
			if f, err := strconv.ParseFloat(text, 64); err == nil {
				fields[name] = strconv.FormatFloat(f, 'g', 15, 64)
			}
		}
	}
	return fields
}

// converted is convert for the data of an event.
func (l *Log) converted(d rules.Data) rules.Data {
	for name := range d.All() {
		switch t := l.types[name]; {
		case t == typesv1.DataType_DATA_TYPE_TIME, t == typesv1.DataType_DATA_TYPE_BOOL, t == typesv1.DataType_DATA_TYPE_NUMBER && l.notation.times.isBook:
			return rules.DataOf(l.convert(d.Map()))
		}
	}
	return d
}

// time reads a time that is written like the timestamps, or is certain by itself.
func (n *notation) time(text string) (time.Time, bool) {
	c := n.times
	m, err := c.read(text, 1)
	if both := c.can & n.forms; err == nil && both != 0 && both.single() {
		return m.at(both, c.zone), true
	}
	if err == nil && (c.format != nil || c.isBook) && c.can.single() {
		return m.at(c.can, c.zone), true
	}
	t, err := ParseTime(text, c.zone)
	return t, err == nil
}
