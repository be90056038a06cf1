package mine

import (
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	textType     = typesv1.DataType_DATA_TYPE_TEXT
	numberType   = typesv1.DataType_DATA_TYPE_NUMBER
	timeType     = typesv1.DataType_DATA_TYPE_TIME
	durationType = typesv1.DataType_DATA_TYPE_DURATION
	boolType     = typesv1.DataType_DATA_TYPE_BOOL

	// typedValues is how many values decide the type of a field, and fewValues how many a field that sorts instances into kinds may have.
	typedValues, fewValues = 1000, 20
)

// field is a field of steps, of metadata, or of both.
type field struct {
	name string
	kind typesv1.DataType
	// reader rewrites the values as a log or a mapping will, once the type is declared. It is nil if rules read them as they are.
	reader *eventlog.FieldReader
	// lastText is the value that reader got last, and lastRead its result. The steps of an instance often repeat a value.
	lastText, lastRead string
	// values has some distinct values, and whole is set if they are whole numbers.
	values []string
	whole  bool
	// copied is set if each step only repeats the metadata.
	copied bool
	// ordinal is set if the field numbers the parts of an instance. Its sums mean nothing.
	ordinal bool
	// level is set if the field tells how things stand, as a balance does. Its sums mean nothing either.
	level bool
	// counter is set if steps count the field up. It is not summed, but unlike a level it may be a key.
	counter bool
}

var namesThing = regexp.MustCompile(`(?i:(^|[\W_])(id|no|nr|num|number|key|code|line|seq|index|position|ref|resource))$|[a-z](Id|ID|No|Number|Key|Code)$`)

// identifies reports whether the name of the field says that its values name things.
func (f *field) identifies() bool { return namesThing.MatchString(f.name) }

// isAmount reports whether the field may be compared by size.
func (f *field) isAmount() bool { return f.kind == numberType && !(f.whole && f.identifies()) }

// addsUp reports whether sums of an amount may mean something.
func (f *field) addsUp() bool { return !f.level && !f.counter && !f.ordinal }

// mayBeKey reports whether the field may tell the parts of an instance apart.
func (f *field) mayBeKey() bool {
	return f.kind == textType || f.kind == numberType && f.whole && (f.identifies() || len(f.values) <= fewValues)
}

// namesParts reports whether a key is likely to name the parts of an instance, and not their kinds or sizes.
func (f *field) namesParts() bool {
	return f.identifies() || f.ordinal || f.kind == textType && !f.sorts()
}

// sorts reports whether the field has a few values that name kinds.
func (f *field) sorts() bool {
	return (f.kind == textType || f.kind == boolType) && len(f.values) > 1 && len(f.values) <= fewValues
}

// decide sets the type that nearly all values have, unless a type is declared.
func (f *field) decide(values *eventlog.Values, declared typesv1.DataType) {
	f.kind = textType
	for _, kind := range []typesv1.DataType{numberType, timeType, durationType, boolType} {
		if declared != 0 && kind != declared {
			continue
		}
		reader, bad, rewritten := values.Field(f.name, kind), 0, false
		for _, text := range f.values {
			read, _ := reader.Read(text, false) // an ambiguous amount is not valid
			if rewritten = rewritten || read != text; read != "" && !rules.Valid(kind, read) {
				if bad++; bad > len(f.values)/nearlyShare {
					break
				}
			}
		}
		if bad <= len(f.values)/nearlyShare || kind == declared {
			if f.kind = kind; rewritten {
				f.reader = reader
			}
			break
		}
	}
	f.whole = f.kind == numberType && !slices.ContainsFunc(f.values, func(text string) bool { return math.Mod(f.cell(text).n, numberScale) > 0 })
}

// read returns a value as rules will get it, and "" for a missing one.
func (f *field) read(text string) string {
	if f.reader == nil {
		return text
	}
	if text != f.lastText {
		f.lastText = text
		f.lastRead, _ = f.reader.Read(text, false)
	}
	return f.lastRead
}

// numberScale makes amounts whole, so that floating point adds them exactly.
const numberScale = 1e6

// cell is a value. Equal values have the same text. n has a number times numberScale, or a time in seconds.
type cell struct {
	field *field
	text  string
	n     float64
}

// absent is the n of a value that is missing or malformed.
var absent = math.Inf(1)

func (f *field) cell(text string) cell {
	c := cell{field: f, text: f.read(text), n: absent}
	switch f.kind {
	case numberType:
		if n, err := strconv.ParseFloat(c.text, 64); err == nil && !math.IsNaN(n) {
			if c.n = math.Round(n * numberScale); strings.Contains(c.text, ".") {
				c.text = strconv.FormatFloat(n, 'f', -1, 64)
			}
		}
	case timeType:
		c.n = secondsIn(c.text)
	case boolType:
		c.text = strings.ToLower(c.text)
	}
	return c
}

// secondsIn returns the time in a text that rules can read, or else absent.
func secondsIn(text string) float64 {
	t, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1))
	if err != nil {
		return absent
	}
	return seconds(t)
}

// cells are the values of a step, or the metadata of an instance.
type cells []cell

// get returns a cell without a text if the field is missing.
func (list cells) get(f *field) cell {
	for _, c := range list {
		if c.field == f {
			return c
		}
	}
	return cell{n: absent}
}

// fields has the fields by name.
type fields map[string]*field

// fieldsOf finds the fields of some instances, and their types.
func fieldsOf(instances []Instance, seen Seen) fields {
	distinct := map[string]map[string]bool{}
	see := func(name, text string) {
		if distinct[name] == nil {
			distinct[name] = map[string]bool{}
		}
		if values := distinct[name]; text != "" && len(values) < typedValues {
			values[text] = true
		}
	}
	for _, in := range instances {
		for name, text := range in.Meta {
			see(name, text)
		}
		for _, e := range in.Events {
			for name, text := range e.Data.All() {
				see(name, text)
			}
		}
		for _, row := range in.Past.GetSteps() {
			for name, text := range rules.Data(row.Data).All() {
				see(name, text)
			}
		}
	}
	declared := seen.Advice.types()
	for name := range declared {
		see(name, "")
	}
	for _, name := range seen.long {
		delete(distinct, name)
	}
	all, values := fields{}, eventlog.NewValues(seen.Notation)
	for name, texts := range distinct {
		f := &field{name: name, values: slices.Sorted(maps.Keys(texts)), copied: slices.Contains(seen.copied, name)}
		f.decide(values, declared[name])
		all[name] = f
	}
	return all
}

func (all fields) cells(d rules.Data) cells {
	list := make(cells, 0, d.Len())
	for name, text := range d.All() {
		f := all[name]
		if f == nil {
			continue
		}
		if c := f.cell(text); c.text != "" {
			list = append(list, c)
		}
	}
	return list
}

// read returns a value of a field as rules will get it.
func (all fields) read(name, text string) string {
	if f := all[name]; f != nil {
		return f.read(text)
	}
	return text
}

// rewritten returns an instance whose values are as rules will get them.
func (all fields) rewritten(in Instance) Instance {
	if len(all) == 0 {
		return in
	}
	data := func(d rules.Data) rules.Data {
		b := make([]byte, 0, 512)
		for name, text := range d.All() {
			text = all.read(name, text)
			if text != "" {
				b = rules.AppendField(b, name, text)
			}
		}
		return rules.Data(b)
	}
	in.Meta, in.Events = data(rules.DataOf(in.Meta)).Map(), slices.Clone(in.Events)
	for i := range in.Events {
		in.Events[i].Data = data(in.Events[i].Data)
	}
	if old := in.Past; old != nil {
		in.Past = &statev1.PastPart{Actions: old.Actions, OpeningActions: old.OpeningActions, FinalAction: old.FinalAction}
		for _, row := range old.Steps {
			in.Past.Steps = append(in.Past.Steps, &statev1.PastRow{Action: row.Action, Data: string(data(rules.Data(row.Data))), EventTime: row.EventTime, Once: row.Once})
		}
	}
	return in
}
