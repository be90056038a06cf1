package eventlog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
)

// maxValueBytes bounds a value that ReadAllFields keeps. So the metadata of a case is within its limits.
const maxValueBytes = 64

// ReadAllFields reads every column without a role, as it is written: one with the prefix "case:", and in XES an attribute of the trace,
// into Case.Meta, and the others into Event.Data. That may have more fields than a step can, and long values are cut. Call it before
// Cases, in place of Declare, and pass each Event.Data through Named.
func (l *Log) ReadAllFields() {
	l.allFields = true
	if s, ok := l.src.(*xesSource); ok {
		s.own.keepsOthers, s.values.keepsOthers = true, true
	}
	columns := l.OtherColumns()
	slices.SortFunc(columns, func(a, b string) int { return strings.Compare(tidy(a), tidy(b)) })
	metaBytes := 0
	for i, column := range columns {
		name, ofCase := strings.CutPrefix(tidy(column), "case:")
		size := len(name) + maxValueBytes
		switch {
		case !isFieldName(name):
			l.noteLeftOut(column, fmt.Sprintf("give it a name of 1 to %d bytes, without control characters", spec.MaxNameBytes))
		case i > 0 && tidy(columns[i-1]) == tidy(column):
			l.noteLeftOut(column, "an earlier column has the same name")
		case !ofCase:
			l.src.wantData(Meta{Key: name, Column: column})
		case len(l.opts.Meta) == spec.MaxMetaKeys || metaBytes+size > spec.MaxMetaBytes:
			l.noteLeftOut(column, "an instance has no room for more metadata")
		default:
			metaBytes += size
			l.src.wantMeta(Meta{Key: name, Column: column})
		}
	}
	if _, isTable := l.src.(*tableSource); isTable {
		for _, m := range l.opts.Data {
			l.numbered = append(l.numbered, m.Name())
		}
	}
}

// isFieldName reports whether a specification can declare a field with a name.
func isFieldName(name string) bool {
	return name != "" && len(name) <= spec.MaxNameBytes && !strings.ContainsFunc(name, unicode.IsControl)
}

func (l *Log) noteLeftOut(column, why string) {
	l.notes.say("the column %.80q was not searched for rules: %s", column, why)
}

// noteLeftOutAttributes names the first attribute of the traces, and of the events, that takeOther has not kept.
func (l *Log) noteLeftOutAttributes() {
	s, isXES := l.src.(*xesSource)
	if !isXES {
		return
	}
	for _, key := range []string{s.own.leftOut, s.values.leftOut} {
		if key != "" {
			l.noteLeftOut(key, fmt.Sprintf("only %d attributes of a trace or step are, with keys of one line and up to %d bytes", spec.MaxMetaKeys, maxValueBytes))
		}
	}
}

// Notation returns what the options say about values.
func (l *Log) Notation() Notation { return l.values.Notation }

func cutValue(text string) string {
	if len(text) <= maxValueBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxValueBytes], "")
}

// allData is data for ReadAllFields, which has sorted the columns. One character with the number of a column stands for its name,
// since the names would take most of the memory of a wide log.
func (l *Log) allData(line int, cell func(i int) string) (rules.Data, error) {
	b := make([]byte, 0, 256)
	for i := range l.opts.Data {
		if text := clean(cell(i)); text != "" {
			b = rules.AppendField(b, string(rune(i)), cutValue(text))
		}
	}
	return rules.Data(b), l.spend(len(b), line)
}

// FieldName returns the name that a key in the data of an event stands for. The two differ only after ReadAllFields.
func (l *Log) FieldName(key string) string {
	if l.numbered == nil {
		return key
	}
	i, _ := utf8.DecodeRuneInString(key)
	return l.numbered[i]
}

// Named returns the data of an event with FieldName in place of each key. It is safe for concurrent use.
func (l *Log) Named(d rules.Data) rules.Data {
	if l.numbered == nil {
		return d
	}
	b := make([]byte, 0, 1024)
	for key, text := range d.All() {
		b = rules.AppendField(b, l.FieldName(key), text)
	}
	return rules.Data(b)
}

// takeOther keeps an attribute that nobody wanted by name.
func (v *xesValues) takeOther(key, value []byte) {
	name := string(key)
	text := clean(string(value))
	if text == "" {
		return
	}
	if len(name) > maxValueBytes || !isFieldName(name) || len(v.others) == spec.MaxMetaKeys {
		v.leftOut = cmp.Or(v.leftOut, name)
		return
	}
	if v.others == nil {
		v.others = map[string]string{}
	}
	v.others[name] = cutValue(text)
}
