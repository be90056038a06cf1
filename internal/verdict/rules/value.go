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

// value is an operand or the result of an expression: a text, decimal, time, duration or bool, or else unknown. It does not carry its
// type, which the program knows. Two known values of one type are equal exactly if == says so: 1.50 and 1.5 give the same value.
//
// Unknown values: an absent or malformed field is unknown. So is a result with more than 20 digits before the point or 18 after, and a
// duration with a fraction of a nanosecond. A rule is unchecked at a step that needs an unknown require, when, within or key.
//
//   - An unknown operand makes its expression unknown. But true decides ||, and false decides &&, on either side. ?: ignores the value that
//     it does not choose, and has() is true for a malformed field.
//   - A sum stays unknown once a term was unknown, until a backfill supplies it.
//   - Beyond spec.MaxKeys or spec.MaxTotalsBytes, the totals and previous values of further keys are unknown.
//   - A step that names only its state may fit several actions. A rule that checks only some of them is unchecked.
//   - An expected step without its key ends all deadlines of the rule that it may have met.
type value struct {
	// text holds a value of the type text, and n a value of any other type. True is 1, and false is 0.
	text string
	n    number
	// unknown says why the value is not known. It is nil for a known value.
	unknown *unknownReason
}

// unknownReason says why a value is unknown, such as "step 3 has no field amount". If that leaves a rule unchecked, reason, field, text and
// seq become the Reason, Field, Text and FieldSeq of the finding.
type unknownReason struct {
	reason      typesv1.UncheckedReason
	field, text string
	seq         uint64
	// atLeast is set if the unknown value is a number with a known lower bound, which is in value.n.
	atLeast bool
	// ofRecord is set for a previous value that is unsure because it comes from a record that is no step.
	ofRecord bool
}

// Short names for the reasons why a value is unknown.
const (
	missing   = typesv1.UncheckedReason_UNCHECKED_REASON_MISSING
	malformed = typesv1.UncheckedReason_UNCHECKED_REASON_MALFORMED
	overflow  = typesv1.UncheckedReason_UNCHECKED_REASON_OVERFLOW
	noStep    = typesv1.UncheckedReason_UNCHECKED_REASON_NO_STEP
	noTotals  = typesv1.UncheckedReason_UNCHECKED_REASON_NO_TOTALS
	overLimit = typesv1.UncheckedReason_UNCHECKED_REASON_LIMIT
)

// truth returns the value of a bool.
func truth(b bool) value {
	if b {
		return value{n: number{lo: 1}}
	}
	return value{}
}

// absent reports whether v is unknown because its field is not there. A field that the sender says it has left out is not absent.
func (v value) absent() bool {
	return v.unknown != nil && v.unknown.reason == missing && !v.isLeftOut()
}

// compare orders two known values of one type.
func (v value) compare(w value) int {
	return cmp.Or(v.n.compare(w.n), strings.Compare(v.text, w.text))
}

// plus returns v + w. The sum is unknown if either is unknown, or if it has too many digits.
func (v value) plus(w value) value {
	if why := cmp.Or(v.unknown, w.unknown); why != nil {
		return value{unknown: why}
	}
	if sum := v.n.plus(w.n); sum.fits() {
		return value{n: sum}
	}
	return value{unknown: &unknownReason{reason: overflow}}
}

// times multiplies two known values, of which at least one is a decimal. The product is unknown if it cannot be represented exactly.
func (v value) times(w value) value {
	if product, exact := v.n.timesDecimal(w.n); exact {
		return value{n: product}
	}
	return value{unknown: &unknownReason{reason: overflow}}
}

// rounded rounds a known decimal to the given number of digits after the point. how is "round", "floor" or "ceil". "round" takes a half
// away from zero.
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

// Valid reports whether text is a well-formed value of type t.
func Valid(t typesv1.DataType, text string) bool {
	_, ok := parse(t, text)
	return ok
}

// parse converts the text of a field or a literal into a value of type t. ok is false if the text is malformed.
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

// rfc3339 matches the times that rules accept. It is stricter than time.Parse, whose leniency has changed between releases of Go.
var rfc3339 = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d:[0-5]\d(\.\d{1,9})?([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

// parseTime parses a time in RFC 3339 into Unix nanoseconds, and reports whether it is valid.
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

// durationUnits lists the units that a duration may use. The first one that matches wins, so "ms" must come before "m".
var durationUnits = [...]struct {
	name string
	size time.Duration
}{{"ns", 1}, {"us", time.Microsecond}, {"µs", time.Microsecond}, {"ms", time.Millisecond}, {"s", time.Second}, {"m", time.Minute}, {"h", time.Hour}, {"d", 24 * time.Hour}}

// parseDuration parses a duration such as 1.5s or 2d12h into nanoseconds. ok is false unless it is a whole number of nanoseconds, and at
// most about 292 years.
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

// cutDuration parses one leading number with its unit, such as the 2d of 2d12h. It returns that part in nanoseconds, and the rest of s.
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

// beforeAllTimes is earlier than every time that parseTime accepts. format counts from it, so that it never divides a negative number.
var beforeAllTimes = time.Date(-1, 1, 1, 0, 0, 0, 0, time.UTC)

// format returns the canonical text of a known value of type t, so that equal values have equal texts.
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

// maxQuoted is the most bytes of a text that a finding quotes.
const maxQuoted = 80

// shortened cuts s to maxQuoted bytes and adds an ellipsis, if s is too long to be quoted in a finding.
func shortened(s string) string {
	if len(s) <= maxQuoted {
		return s
	}
	return strings.ToValidUTF8(s[:maxQuoted], "") + "…"
}
