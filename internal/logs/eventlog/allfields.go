package eventlog

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/spec"
)

// maxValueBytes bounds a value that ReadAllFields keeps. So the metadata of a case is within its limits.
const maxValueBytes = 64

// ReadAllFields reads every column without a role, as it is written: one with the prefix "case:", and in XES an attribute of the trace,
// into Case.Meta, and the others into Event.Data. That may have more fields than a step can, and long values are cut. Call it before
// Cases, in place of Declare.
func (l *Log) ReadAllFields() {
	l.allFields = true
	if s, ok := l.src.(*xesSource); ok {
		s.own.keepsOthers, s.values.keepsOthers = true, true
	}
	for _, column := range slices.Compact(slices.Sorted(slices.Values(l.OtherColumns()))) {
		switch m := (Meta{Column: column}); {
		case len(column) > maxValueBytes || m.Name() == "":
		case !strings.HasPrefix(column, "case:"):
			l.src.wantData(m)
		case len(l.opts.Meta) < spec.MaxMetaKeys:
			l.src.wantMeta(m)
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

// allData is data for ReadAllFields, which has sorted the columns.
func (l *Log) allData(line int, cell func(i int) string) (rules.Data, error) {
	b := make([]byte, 0, 256)
	for i, m := range l.opts.Data {
		if text := clean(cell(i)); text != "" {
			b = rules.AppendField(b, m.Column, cutValue(text))
		}
	}
	return rules.Data(b), l.spend(len(b), line)
}

// takeOther keeps an attribute that nobody wanted by name.
func (v *xesValues) takeOther(key, value []byte) {
	if text := clean(string(value)); text != "" && len(key) <= maxValueBytes && len(v.others) < spec.MaxMetaKeys {
		if v.others == nil {
			v.others = map[string]string{}
		}
		v.others[string(key)] = cutValue(text)
	}
}
