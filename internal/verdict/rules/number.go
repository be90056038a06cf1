package rules

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
)

// number is a signed integer of 128 bits in two's complement, on which rules do exact arithmetic. Its unit is 10^-18 for a decimal, so that
// 1.5 is held as 15 * 10^17, and the nanosecond for a time or a duration.
type number struct {
	hi int64
	lo uint64
}

const (
	// wholeDigits and fractionDigits are the most digits that a decimal can have before and after the point.
	wholeDigits, fractionDigits = 20, 18
	// unit is the number that represents the decimal 1.
	unit = 1e18
)

var powersOfTen = [fractionDigits + 1]uint64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18}

// tooLarge and tooSmall are the decimals 10^20 and -10^20. Every valid number lies strictly between them.
var tooLarge, tooSmall = number{lo: 1e19}.times(1e19), number{lo: 1e19}.times(1e19).negated()

func numberOf(n int64) number { return number{n >> 63, uint64(n)} }

func (a number) compare(b number) int {
	if a.hi != b.hi {
		return cmp.Compare(a.hi, b.hi)
	}
	return cmp.Compare(a.lo, b.lo)
}

// plus returns a + b. It wraps around on overflow.
func (a number) plus(b number) number {
	lo, carry := bits.Add64(a.lo, b.lo, 0)
	return number{a.hi + b.hi + int64(carry), lo}
}

// times returns a * n. It wraps around on overflow.
func (a number) times(n uint64) number {
	hi, lo := bits.Mul64(a.lo, n)
	return number{int64(uint64(a.hi)*n + hi), lo}
}

// timesDecimal multiplies a by the decimal b. exact is false if the product has too many digits, before the point or after.
func (a number) timesDecimal(b number) (product number, exact bool) {
	negative := a.hi < 0 != (b.hi < 0)
	var wide [4]uint64 // the lowest word first
	for i, x := range a.abs().words() {
		var carry uint64
		for k, y := range b.abs().words() {
			hi, lo := bits.Mul64(x, y)
			lo, first := bits.Add64(lo, carry, 0)
			lo, second := bits.Add64(lo, wide[i+k], 0)
			wide[i+k], carry = lo, hi+first+second
		}
		wide[i+2] = carry
	}
	var rest uint64
	for i := len(wide) - 1; i >= 0; i-- {
		wide[i], rest = bits.Div64(rest, wide[i], unit)
	}
	product = number{int64(wide[1]), wide[0]}
	fits := wide[3]|wide[2] == 0 && product.hi >= 0 && product.fits()
	if negative {
		product = product.negated()
	}
	return product, fits && rest == 0
}

// words returns the two words of a number that is not negative, the lower one first.
func (a number) words() [2]uint64 { return [2]uint64{a.lo, uint64(a.hi)} }

func (a number) abs() number {
	if a.hi < 0 {
		return a.negated()
	}
	return a
}

func (a number) negated() number { return number{^a.hi, ^a.lo}.plus(number{lo: 1}) }

// fits reports whether a is a valid decimal, with at most 20 digits before the point. If the sum of two valid numbers wraps around, it does
// not fit, so fits also detects that overflow.
func (a number) fits() bool { return a.compare(tooLarge) < 0 && a.compare(tooSmall) > 0 }

// divided returns the quotient and the remainder of a / n. a must not be negative.
func (a number) divided(n uint64) (number, uint64) {
	lo, rest := bits.Div64(uint64(a.hi)%n, a.lo, n)
	return number{int64(uint64(a.hi) / n), lo}, rest
}

// isWhole reports whether a decimal has nothing after the point.
func (a number) isWhole() bool {
	_, fraction := a.abs().divided(unit)
	return fraction == 0
}

// clamped converts a to an int64, or to the smallest or largest int64 if it is out of range.
func (a number) clamped() int64 {
	if a.hi == int64(a.lo)>>63 {
		return int64(a.lo)
	}
	return a.hi>>63 ^ math.MaxInt64
}

// cutSign removes a sign from the beginning of s.
func cutSign(s string) (rest string, negative bool) {
	if s != "" && (s[0] == '-' || s[0] == '+') {
		return s[1:], s[0] == '-'
	}
	return s, false
}

// cutDigits removes the digits from the beginning of s.
func cutDigits(s string) (digits, rest string) {
	n := 0
	for n < len(s) && s[n]-'0' <= 9 {
		n++
	}
	return s[:n], s[n:]
}

// cutDecimal splits a leading decimal such as 12.50 off s. It returns the digits before and after the point, and the rest of s.
func cutDecimal(s string) (whole, fraction, rest string) {
	if whole, rest = cutDigits(s); rest != "" && rest[0] == '.' {
		fraction, rest = cutDigits(rest[1:])
	}
	return whole, fraction, rest
}

// parseNumber parses a decimal such as -12.50 or 1e3. It never rounds: ok is false if s is malformed or has too many digits.
func parseNumber(s string) (n number, ok bool) {
	if n, ok := parseAmount(s); ok {
		return n, true
	}
	s, negative := cutSign(s)
	whole, fraction, rest := cutDecimal(s)
	var exponent int64
	if rest != "" {
		var err error
		if exponent, err = strconv.ParseInt(rest[1:], 10, 16); err != nil || rest[0] != 'e' && rest[0] != 'E' {
			return n, false
		}
	}
	if n, ok = scaled(whole, fraction, int(exponent)+fractionDigits); negative {
		n = n.negated()
	}
	return n, ok
}

// parseAmount is the fast path of parseNumber. It parses a decimal of at most 18 characters, with neither sign nor exponent, and returns
// false for anything else.
func parseAmount(s string) (n number, ok bool) {
	if s == "" || len(s) > fractionDigits || s[0] == '.' {
		return n, false
	}
	decimals := -1
	for i := range len(s) {
		if digit := s[i] - '0'; digit <= 9 {
			n.lo = 10*n.lo + uint64(digit)
		} else if s[i] == '.' && decimals < 0 {
			decimals = len(s) - 1 - i
		} else {
			return n, false
		}
	}
	return n.times(powersOfTen[fractionDigits-max(decimals, 0)]), true
}

// scaled returns the decimal with the digits whole.fraction, multiplied by 10^shift. ok is false if there are no digits, or if the result
// is no integer or has more than 38 digits.
func scaled(whole, fraction string, shift int) (n number, ok bool) {
	place := len(whole) + shift // how many digits of the result are still to come
	for _, digits := range [...]string{whole, fraction} {
		for i := range len(digits) {
			if place > 0 && place <= wholeDigits+fractionDigits {
				n = n.times(10).plus(number{lo: uint64(digits[i] - '0')})
			} else if digits[i] != '0' {
				return n, false
			}
			place--
		}
	}
	for left := min(place, wholeDigits+fractionDigits); left > 0; left -= fractionDigits {
		n = n.times(powersOfTen[min(left, fractionDigits)])
	}
	return n, whole != "" || fraction != ""
}

// decimal formats a as a decimal without needless zeros, such as -12.5.
func (a number) decimal() string {
	sign := ""
	if a.hi < 0 {
		sign, a = "-", a.negated()
	}
	a, fraction := a.divided(unit)
	if fraction == 0 && a.hi == 0 {
		return sign + strconv.FormatUint(a.lo, 10)
	}
	high, low := a.divided(unit)
	whole := cmp.Or(strings.TrimLeft(fmt.Sprintf("%d%018d", high.lo, low), "0"), "0")
	return sign + whole + strings.TrimSuffix(strings.TrimRight(fmt.Sprintf(".%018d", fraction), "0"), ".")
}
