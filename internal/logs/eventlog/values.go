package eventlog

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // not every machine has the zones

	"github.com/spexio/spex/internal/text/quantity"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Notation is what the user has said about the values of a log or a source. The zero value says nothing.
type Notation struct {
	// TimeFormat, TimeZone and DecimalMark are those of Options.
	TimeFormat  *TimeFormat
	TimeZone    *time.Location
	DecimalMark quantity.Mark
}

// Values reads times and the fields that a specification declares, for logs and for the sources of spex ingest. Rules know
// one form of each type, and replicas must agree on it for good. So all other forms are rewritten here, before a step is sent.
//
// A value that is certain by itself is read so. For the others, the Notation decides, or else what the column has shown: all of
// it in a table, and the values so far in a stream. Values is not safe for concurrent use.
type Values struct {
	Notation
	// cells reads the text of a time. It learns nothing.
	cells timeColumn
	// events has what the timestamps have shown.
	events eventTimes
	// warnsOfZone means that a time without a zone gets a note, unless the notation has one.
	warnsOfZone bool
	notes       []string
	said        map[string]bool
	misread     int64
}

// NewValues returns a reader for a stream that has seen no value.
func NewValues(n Notation) *Values {
	return &Values{Notation: n, cells: timeColumn{format: n.TimeFormat, zone: n.TimeZone, isTyped: true}, warnsOfZone: true, said: map[string]bool{}}
}

// say makes a note, unless there has been one with this subject and format.
func (v *Values) say(subject, format string, args ...any) {
	if key := subject + format; !v.said[key] {
		v.said[key] = true
		v.notes = append(v.notes, subject+": "+fmt.Sprintf(format, args...))
	}
}

// TakeNotes returns what was guessed or could not be read since the last call. Each kind of note comes once for a field. Notes and
// errors name options as the flags of spex log check.
func (v *Values) TakeNotes() (notes []string) {
	notes, v.notes = v.notes, nil
	return notes
}

// Misread returns how many amounts were read with a decimal point before their column showed a decimal comma.
func (v *Values) Misread() int64 { return v.misread }

// A FieldReader reads the values of one column.
type FieldReader struct {
	values *Values
	name   string
	kind   typesv1.DataType
	// inDays means that numbers are durations in days, as a workbook stores them.
	inDays  bool
	times   timeEvidence
	amounts amountEvidence
}

// Field returns a reader for a column of a type. The name is for notes.
func (v *Values) Field(name string, kind typesv1.DataType) *FieldReader {
	return &FieldReader{values: v, name: name, kind: kind}
}

// Read returns a value as rules read it, and "" for one that stands for a missing value. isNumber means that the format has it
// as a number, whose mark is a point whatever people write. A value that cannot be read gets a note, and is returned in a form
// that leaves its rules unchecked. That holds too if it is an ambiguous amount, which is the only error.
func (r *FieldReader) Read(text string, isNumber bool) (string, error) {
	if r.IsText() {
		if isNumber {
			return PlainNumber(text), nil
		}
		return text, nil
	}
	text = clean(text)
	if text == "" || IsPlaceholder(text) || strings.EqualFold(text, "nan") {
		return "", nil
	}
	switch r.kind {
	case typesv1.DataType_DATA_TYPE_NUMBER:
		return r.amount(text, isNumber)
	case typesv1.DataType_DATA_TYPE_TIME:
		return r.time(text), nil
	case typesv1.DataType_DATA_TYPE_DURATION:
		return r.duration(text), nil
	}
	b, err := strconv.ParseBool(text) // workbooks have 1 and 0, PostgreSQL t and f
	if err != nil {
		return r.unread(text, fmt.Errorf("%.40q is neither true nor false", text)), nil
	}
	return strconv.FormatBool(b), nil
}

// IsText reports whether the field is a text, which may be empty.
func (r *FieldReader) IsText() bool {
	return r.kind == typesv1.DataType_DATA_TYPE_TEXT || r.kind == typesv1.DataType_DATA_TYPE_UNSPECIFIED
}

// unread tells about a value that cannot be read, and returns it.
func (r *FieldReader) unread(text string, why error) string {
	r.values.say(r.name, "%v; rules that read such values are unchecked", why)
	return text
}

func (r *FieldReader) duration(text string) string {
	if rules.Valid(r.kind, text) {
		return text
	}
	if r.inDays {
		// The fraction of a day has an error of about a microsecond, and people see milliseconds.
		if days, err := strconv.ParseFloat(text, 64); err == nil && days > -1e5 && days < 1e5 {
			return time.Duration(days * float64(24*time.Hour)).Round(time.Millisecond).String()
		}
	}
	d, err := quantity.ParseDuration(text)
	if err != nil {
		return r.unread(text, fmt.Errorf("%.40q is not read as a duration: %w", text, err))
	}
	return d.String()
}

// MayMean reports whether a text may be read as a value, which is "" for a missing one. Releases up to 5a22e39 stored such texts as
// they were written.
func MayMean(kind typesv1.DataType, text, value string) bool {
	if value == "" && IsPlaceholder(text) {
		return true
	}
	if kind == typesv1.DataType_DATA_TYPE_TEXT && value == PlainNumber(text) {
		return true
	}
	for _, mark := range []quantity.Mark{quantity.Point, quantity.Comma} {
		r := NewValues(Notation{DecimalMark: mark}).Field("", kind)
		r.inDays = true
		if read, _ := r.Read(text, false); read == value && read != text { // with a mark, no amount is ambiguous
			return true
		}
	}
	return false
}

// ParseZone reads the name of a zone, or an offset.
func ParseZone(name string) (*time.Location, error) {
	if offset, err := time.Parse("Z07:00", name); err == nil {
		_, east := offset.Zone() // its Location may be the zone of this machine, with summer time
		return time.FixedZone("", east), nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf("%q is not known: give a name such as Europe/Berlin, or an offset such as +01:00", name)
	}
	return zone, nil
}
