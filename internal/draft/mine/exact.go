package mine

import (
	"math"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// exact is a value in a screen: a number, a time or a duration in seconds, 1 for true, or the number that the screen has given a text.
type exact struct {
	// fraction is from 0 to below exactUnit, also in a value below 0.
	whole, fraction int64
}

const (
	exactUnit, exactDecimals = 1e18, 18
	// exactDigits bounds the whole digits, so that no expression overflows with the sums of screenSteps steps.
	exactDigits = 14
)

var (
	no, yes = exact{}, exact{whole: 1}
	// lacking stands for a missing field, for the last of no steps, and for what is computed from either.
	lacking = exact{whole: math.MinInt64}
)

func truthOf(b bool) exact {
	if b {
		return yes
	}
	return no
}

func (a exact) less(b exact) bool {
	return a.whole < b.whole || a.whole == b.whole && a.fraction < b.fraction
}

func (a exact) plus(b exact) exact {
	if a == lacking || b == lacking {
		return lacking
	}
	sum := exact{a.whole + b.whole, a.fraction + b.fraction}
	if sum.fraction >= exactUnit {
		return exact{sum.whole + 1, sum.fraction - exactUnit}
	}
	return sum
}

func (a exact) negated() exact {
	switch {
	case a == lacking:
		return lacking
	case a.fraction == 0:
		return exact{whole: -a.whole}
	}
	return exact{-a.whole - 1, exactUnit - a.fraction}
}

func exactTime(t time.Time) exact { return exact{t.Unix(), int64(t.Nanosecond()) * 1e9} }

func exactDuration(d time.Duration) exact { return exactTime(time.Unix(0, int64(d))) }

// parseExact reads the plain spellings of every type but text. Rules read these as the same values.
func parseExact(kind typesv1.DataType, text string) (v exact, ok bool) {
	switch kind {
	case numberType:
		return parseDecimal(text)
	case timeType:
		t, err := time.Parse(time.RFC3339, text)
		return exactTime(t), err == nil && rules.Valid(kind, text)
	case durationType:
		d, err := spec.ParseDuration(text)
		return exactDuration(d), err == nil && rules.Valid(kind, text)
	}
	return truthOf(strings.EqualFold(text, "true")), rules.Valid(kind, text)
}

// parseDecimal reads a number such as -12.50.
func parseDecimal(text string) (v exact, ok bool) {
	digits, negative := strings.CutPrefix(text, "-")
	whole, fraction, _ := strings.Cut(digits, ".")
	if whole == "" || len(whole) > exactDigits || len(fraction) > exactDecimals {
		return v, false
	}
	for i := range len(whole) {
		digit := whole[i] - '0'
		if digit > 9 {
			return v, false
		}
		v.whole = 10*v.whole + int64(digit)
	}
	place := int64(exactUnit)
	for i := range len(fraction) {
		digit := fraction[i] - '0'
		if digit > 9 {
			return v, false
		}
		place /= 10
		v.fraction += place * int64(digit)
	}
	if negative {
		return v.negated(), true
	}
	return v, true
}
