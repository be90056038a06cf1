package eventlog

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Field is a field that a specification declares.
type Field struct {
	Name string
	Type typesv1.DataType
	// OfEvent and OfCase say where the column with this name goes: to Event.Data, to Case.Meta, or to both. The column
	// "case:NAME", and in XES the attribute of the trace, always goes to Case.Meta.
	OfEvent, OfCase bool
	// Literals are the constants in the rules that read the field. A text such as N/A among them is a value.
	Literals []string
}

// Declare reads the fields from the columns with their names, as far as the log has them and the options name no others.
// It also has their values written as rules read them. Call it before Cases.
func (l *Log) Declare(fields []Field) {
	l.fields = map[string]*FieldReader{}
	l.texts = map[string]Field{}
	for _, f := range fields {
		if r := l.values.Field(f.Name, f.Type); !r.IsText() {
			l.fields[f.Name] = r
		} else {
			l.texts[f.Name] = f
		}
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
	if l.allFields {
		return l.allData(line, cell)
	}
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
