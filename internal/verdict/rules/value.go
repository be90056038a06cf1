package rules

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// value is an operand or a result. Its type is known from the program.
//
// Unknown values: an absent or malformed field is unknown. So is a result with more than 20 digits before the point or 18 after, and a
// duration with a fraction of a nanosecond. A rule is unchecked at a step that needs an unknown require, when, within or key.
//
//   - An unknown operand makes its expression unknown. But true decides ||, and false decides &&, on either side. ?: ignores the value that
//     it does not choose, and has() is true for a malformed field.
//   - A sum stays unknown once a term was unknown, until existing rows supply it.
//   - Beyond spec.MaxKeys or spec.MaxTotalsBytes, the totals and previous values of further keys are unknown.
//   - A step that names only its state may fit several actions. A rule that checks only some of them is unchecked.
//   - An expected step without its key ends all deadlines of the rule that it may have met.
type value struct {
	// text has a text, and n every other type; true is 1.
	text string
	n    number
	// unknown is set if there is no value.
	unknown *cause
}

// cause is why a value is unknown; see typesv1.Finding.
type cause struct {
	reason      typesv1.UncheckedReason
	field, text string
	seq         uint64
	// atLeast is set if the value is a number, and no less than its field n.
	atLeast bool
	// ofRecord is set for a previous value that a record without a step leaves in doubt.
	ofRecord bool
}

const (
	missing   = typesv1.UncheckedReason_UNCHECKED_REASON_MISSING
	malformed = typesv1.UncheckedReason_UNCHECKED_REASON_MALFORMED
	overflow  = typesv1.UncheckedReason_UNCHECKED_REASON_OVERFLOW
	noStep    = typesv1.UncheckedReason_UNCHECKED_REASON_NO_STEP
	noTotals  = typesv1.UncheckedReason_UNCHECKED_REASON_NO_TOTALS
	overLimit = typesv1.UncheckedReason_UNCHECKED_REASON_LIMIT
)

func truth(b bool) value {
	if b {
		return value{n: number{lo: 1}}
	}
	return value{}
}

func (v value) absent() bool {
	return v.unknown != nil && v.unknown.reason == missing && !v.isLeftOut()
}

// compare orders two known values of one type.
func (v value) compare(w value) int {
	return cmp.Or(v.n.compare(w.n), strings.Compare(v.text, w.text))
}

func (v value) plus(w value) value {
	if why := cmp.Or(v.unknown, w.unknown); why != nil {
		return value{unknown: why}
	}
	if sum := v.n.plus(w.n); sum.fits() {
		return value{n: sum}
	}
	return value{unknown: &cause{reason: overflow}}
}

// times multiplies two known values, of which one at least is a decimal.
func (v value) times(w value) value {
	if product, exact := v.n.timesDecimal(w.n); exact {
		return value{n: product}
	}
	return value{unknown: &cause{reason: overflow}}
}

// rounded returns a known decimal with some digits after the point. how is round, floor or ceil; round takes a half away from zero.
func (v value) rounded(how string, digits int) value {
	step, negative := powersOfTen[fractionDigits-digits], v.n.hi < 0
	steps, rest := v.n.abs().divided(step)
	var grows bool
	switch how {
	case "round":
		grows = 2*rest >= step
	case "floor":
		grows = rest > 0 && negative
	case "ceil":
		grows = rest > 0 && !negative
	}
	size := value{n: steps.times(step)}
	if grows {
		size = size.plus(value{n: number{lo: step}})
	}
	if negative {
		size.n = size.n.negated()
	}
	return size
}

// Valid reports whether a text has the form of a type.
func Valid(t typesv1.DataType, text string) bool {
	_, ok := parse(t, text)
	return ok
}

func parse(t typesv1.DataType, text string) (v value, ok bool) {
	switch t {
	case typesv1.DataType_DATA_TYPE_NUMBER:
		v.n, ok = parseNumber(text)
	case typesv1.DataType_DATA_TYPE_TIME:
		v.n, ok = parseTime(text)
	case typesv1.DataType_DATA_TYPE_DURATION:
		v.n, ok = parseDuration(text)
	case typesv1.DataType_DATA_TYPE_BOOL:
		switch text {
		case "true", "True", "TRUE":
			return truth(true), true
		case "false", "False", "FALSE":
			return truth(false), true
		}
	default:
		return value{text: text}, true
	}
	return v, ok
}

// rfc3339 is stricter than time.Parse, whose leniency has changed between releases of Go.
var rfc3339 = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d:[0-5]\d(\.\d{1,9})?([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

func parseTime(s string) (number, bool) {
	if !rfc3339.MatchString(s) {
		return number{}, false
	}
	t, err := time.ParseInLocation(time.RFC3339, strings.ToUpper(strings.Replace(s, " ", "T", 1)), time.UTC)
	return nanosOf(t), err == nil
}

func nanosOf(t time.Time) number {
	return numberOf(t.Unix()).times(1e9).plus(numberOf(int64(t.Nanosecond())))
}

// durationUnits has ms before m.
var durationUnits = [...]struct {
	name string
	size time.Duration
}{{"ns", 1}, {"us", time.Microsecond}, {"µs", time.Microsecond}, {"ms", time.Millisecond}, {"s", time.Second}, {"m", time.Minute}, {"h", time.Hour}, {"d", 24 * time.Hour}}

// parseDuration reads a duration such as 1.5s or 2d12h, of whole nanoseconds and up to 292 years.
func parseDuration(s string) (sum number, ok bool) {
	s, negative := cutSign(s)
	for ok = s != ""; ok && s != ""; {
		var part number
		part, s, ok = cutDuration(s)
		sum = sum.plus(part)
	}
	if ok = ok && sum == numberOf(sum.clamped()); negative {
		sum = sum.negated()
	}
	return sum, ok
}

// cutDuration removes one number with its unit from the beginning of s.
func cutDuration(s string) (nanos number, rest string, ok bool) {
	whole, fraction, s := cutDecimal(s)
	n, ok := scaled(whole, fraction, 9)
	for _, u := range durationUnits {
		if rest, found := strings.CutPrefix(s, u.name); found {
			nanos, left := n.times(uint64(u.size)).divided(1e9)
			most := numberOf(math.MaxInt64 / int64(u.size)).plus(numberOf(1)).times(1e9)
			return nanos, rest, ok && left == 0 && n.compare(most) < 0
		}
	}
	return number{}, "", false
}

// beforeAllTimes is earlier than every time that parseTime reads.
var beforeAllTimes = time.Date(-1, 1, 1, 0, 0, 0, 0, time.UTC)

// format writes a known operand, so that equal values have equal texts.
func (v value) format(t typesv1.DataType) string {
	switch t {
	case typesv1.DataType_DATA_TYPE_NUMBER:
		return v.n.decimal()
	case typesv1.DataType_DATA_TYPE_TIME:
		seconds, nanos := v.n.plus(nanosOf(beforeAllTimes).negated()).divided(1e9)
		return time.Unix(beforeAllTimes.Unix()+seconds.clamped(), int64(nanos)).UTC().Format(time.RFC3339Nano)
	case typesv1.DataType_DATA_TYPE_DURATION:
		return time.Duration(v.n.clamped()).String()
	case typesv1.DataType_DATA_TYPE_BOOL:
		return strconv.FormatBool(v.n.lo != 0)
	}
	return v.text
}

// maxQuoted bounds a text in a finding, in bytes.
const maxQuoted = 80

// shortened returns the beginning of a text that is too long for a finding.
func shortened(s string) string {
	if len(s) <= maxQuoted {
		return s
	}
	return strings.ToValidUTF8(s[:maxQuoted], "") + "…"
}
