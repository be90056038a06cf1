package mapping

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/logs/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// reading is how a Mapper reads values: with the reader of event logs, so that a record gets the same verdict by both ways.
type reading struct {
	// Stored, unless it is nil, returns the first of some ids that an instance has, or "".
	Stored func(ids []string) string

	values    *eventlog.Values
	numberIDs eventlog.NumberIDs
	// fields has a reader for each expression of data and meta whose field the specification declares.
	fields map[*expression]*eventlog.FieldReader
	// columns has the same readers by what they read. Steps share them, and they outlive a change of the specification.
	columns map[column]*eventlog.FieldReader
	// declared has the names in each specification that is known.
	declared map[string]*declared
	// verbatim leaves values as the releases up to 5a22e39 sent them.
	verbatim bool
	warnings []string
	warned   map[warning]bool
}

type column struct {
	source string
	kind   typesv1.DataType
}

// warning is a kind of warning about an expression.
type warning struct {
	about  string
	format string
}

func newReading(n eventlog.Notation, ids eventlog.NumberIDs) reading {
	return reading{
		values: eventlog.NewValues(n), fields: map[*expression]*eventlog.FieldReader{}, columns: map[column]*eventlog.FieldReader{},
		declared: map[string]*declared{}, warned: map[warning]bool{}, numberIDs: ids,
	}
}

// asKeys turns the flags of spex log check in a message into the keys of a mapping.
var asKeys = strings.NewReplacer("with --time-zone", "with the key time_zone", "with --time-format", "with time_format",
	"--time-zone", "time_zone:", "--time-format", "time_format:", "--decimal-mark", "decimal_mark:")

// warn makes a warning, unless there has been one with this format about an expression with the same text.
func (r *reading) warn(x *expression, format string, args ...any) {
	if w := (warning{x.String(), format}); !r.warned[w] {
		r.warned[w] = true
		r.warnings = append(r.warnings, fmt.Sprintf("%s (%s): ", x.label(), x.place)+fmt.Sprintf(format, args...))
	}
}

// TakeWarnings returns what was guessed or could not be read in the records since the last call, each kind once in a run.
func (r *reading) TakeWarnings() (warnings []string) {
	warnings, r.warnings = r.warnings, nil
	for _, note := range r.values.TakeNotes() {
		warnings = append(warnings, asKeys.Replace(note))
	}
	return warnings
}

// Misread returns how many amounts so far were read with a decimal mark that later ones have put in doubt.
func (r *reading) Misread() int64 { return r.values.Misread() }

// declare sets the types of the fields of a step.
func (r *reading) declare(s *Step, types map[string]typesv1.DataType) {
	for _, list := range [][]*expression{s.data, s.meta} {
		for _, x := range list {
			kind, isDeclared := types[x.name]
			c := column{x.String(), kind}
			if isDeclared && r.columns[c] == nil {
				r.columns[c] = r.values.Field(x.label(), kind)
			}
			r.fields[x] = r.columns[c]
		}
	}
}

// field returns a value of data or meta as rules read it. ok is false if it stands for a missing one.
func (r *reading) field(x *expression, text string, isNumber bool) (value string, ok bool) {
	reader := r.fields[x]
	if reader == nil {
		return text, true
	}
	// Without its step, the later ones of the instance would be forbidden. So an ambiguous value only leaves rules unchecked.
	value, err := reader.Read(text, isNumber)
	if err != nil {
		r.warn(x, "%s. Until then, rules that read such values are unchecked", asKeys.Replace(err.Error()))
	}
	if eventlog.IsPlaceholder(value) { // only the whole column could tell what it means, and a stream has no end
		r.warn(x, "%q is read as a text: if it stands for an empty value, write %s", value, emptying(x, value))
	}
	return value, value != "" || reader.IsText()
}

// emptying returns, as YAML, an expression that is null where x has a value, and otherwise x.
func emptying(x *expression, value string) string {
	operand := x.String()
	if strings.Contains(operand, "?") { // it binds less tightly than ==
		operand = "(" + operand + ")"
	}
	text := fmt.Sprintf("%s == %q ? null : %[1]s", operand, value)
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

// plain returns a number that names something without an exponent or a fraction of 0, unless the specification or an instance has the name as it is.
func (r *reading) plain(x *expression, number string) string {
	plain := eventlog.PlainNumber(number)
	isID := x.key == "id" || x.key == "parent"
	byValue := isID && r.numberIDs != eventlog.IDsAsWritten
	if byValue {
		plain = eventlog.NumberID(number)
	} else if isID {
		plain = eventlog.WrittenID(number)
	}
	if x.key == "id" && byValue && strings.ContainsAny(plain, "eE") {
		r.warn(x, "the number %s may have lost digits, so it names an instance as it is written: write long ids as text", number)
	}
	if r.Stored != nil && byValue {
		plain = cmp.Or(r.Stored(eventlog.FormerIDs(number)), plain)
	}
	switch {
	case plain == number || r.verbatim:
		return number
	case x.key != "id" && r.declared[x.step.Spec].has(x.key, number):
		return number
	case isID && r.numberIDs == eventlog.IDsUnstated && plain != eventlog.WrittenID(number):
		r.warn(x, "the number %s names the instance %s: "+eventlog.HintNumberIDs, number, plain)
	case x.key == "id" && r.numberIDs != eventlog.IDsByValue:
		r.warn(x, "the number %s names the instance %s", number, plain)
	}
	return plain
}
