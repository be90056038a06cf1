// Package quantity reads amounts and durations as people and programs export them.
package quantity

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/currency"
)

// Mark is what stands between the whole part of a number and its fraction. The zero value is an unknown one.
type Mark byte

// The decimal marks.
const (
	Point Mark = '.'
	Comma Mark = ','
)

// ParseMark reads the name of a mark.
func ParseMark(name string) (Mark, error) {
	switch name {
	case "point", ".":
		return Point, nil
	case "comma", ",":
		return Comma, nil
	}
	return 0, errors.New("give point for 1,234.50, or comma for 1.234,50")
}

// An Amount is a number as it was written.
type Amount struct {
	// ByPoint and ByComma are the number with each decimal mark, written like -1234.50. One is empty if the text
	// does not allow its mark. They differ for a text such as 2.000.
	ByPoint, ByComma string
	// Currency is the sign or code beside the number, if it has one.
	Currency string
}

// Ambiguous reports whether the text is another number with each mark.
func (a Amount) Ambiguous() bool { return a.ByPoint != "" && a.ByComma != "" && a.ByPoint != a.ByComma }

// Shows returns the only mark that the text allows, or 0 if it allows both.
func (a Amount) Shows() Mark {
	switch {
	case a.ByComma == "":
		return Point
	case a.ByPoint == "":
		return Comma
	}
	return 0
}

// With returns the number. The mark decides only if the amount is ambiguous.
func (a Amount) With(m Mark) string {
	if m == Comma {
		return cmp.Or(a.ByComma, a.ByPoint)
	}
	return cmp.Or(a.ByPoint, a.ByComma)
}

// ParseAmount reads a number with either decimal mark, groups of digits, a currency, and a sign before it, behind it or
// as brackets: 59,90, $1,234.50, 1 234,50 €, CHF 1'234.50, (5.00), 5.00-.
func ParseAmount(text string) (a Amount, ok bool) {
	first, last := strings.IndexFunc(text, isDigit), strings.LastIndexFunc(text, isDigit)
	if first < 0 {
		return a, false
	}
	before, body, after := text[:first], text[first:last+1], text[last+1:]
	if n := len(before) - 1; n >= 0 && (before[n] == '.' || before[n] == ',') && !currencyWords[strings.TrimLeft(before, "+-( ")] {
		before, body = before[:n], "0"+text[n:last+1]
	}
	for _, noCents := range [...]string{",--", ".--", ",-", ".-", ",–", ".–"} {
		if rest, found := strings.CutPrefix(after, noCents); found {
			body, after = body+noCents[:1]+"00", rest
			break
		}
	}
	negative := false
	if before != "" || after != "" {
		if negative, a.Currency, ok = around(before, after); !ok {
			return Amount{}, false
		}
	}
	a.ByPoint, a.ByComma = digitsBy(body, ".", ","), digitsBy(body, ",", ".")
	if negative && a.ByPoint != "" {
		a.ByPoint = "-" + a.ByPoint
	}
	if negative && a.ByComma != "" {
		a.ByComma = "-" + a.ByComma
	}
	return a, a.ByPoint != "" || a.ByComma != ""
}

// around reads what stands before and after the digits: at most one sign, and at most one currency.
func around(before, after string) (negative bool, unit string, ok bool) {
	signs := 0
	if strings.Contains(before, "(") && strings.Contains(after, ")") {
		before, after = strings.Replace(before, "(", "", 1), strings.Replace(after, ")", "", 1)
		signs, negative = 1, true
	}
	for _, side := range [...]string{before, after} {
		side = strings.TrimFunc(side, func(r rune) bool {
			sign := r == '+' || r == '-' || r == '−' || r == '–'
			if sign {
				signs, negative = signs+1, r != '+'
			}
			return sign || unicode.IsSpace(r)
		})
		if side != "" && (unit != "" || !isCurrency(side)) {
			return false, "", false
		}
		unit = cmp.Or(unit, side)
	}
	return negative, unit, signs <= 1
}

// currencyWords are the usual names of currencies that are neither a sign nor a code.
var currencyWords = map[string]bool{
	"kr": true, "kr.": true, "zł": true, "Kč": true, "Ft": true, "Fr.": true, "lei": true, "Rs": true, "Rs.": true, "Rp": true, "円": true, "元": true,
}

// isCurrency accepts signs such as € and R$, and the codes of ISO 4217. Any other word may change the number, as k and CR do.
func isCurrency(text string) bool {
	sign := []rune(strings.TrimLeftFunc(text, func(r rune) bool { return r >= 'A' && r <= 'Z' }))
	if len(sign) == 0 {
		_, err := currency.ParseISO(text)
		return err == nil
	}
	if string(sign) == "$" {
		return dollars[strings.TrimSuffix(text, "$")]
	}
	return currencyWords[text] || text == string(sign) && len(sign) == 1 && unicode.Is(unicode.Sc, sign[0]) && sign[0] != '¢'
}

// dollars has what may stand before a dollar sign. K and M, for thousands and millions, may not.
var dollars = map[string]bool{"": true, "US": true, "A": true, "AU": true, "C": true, "CA": true, "NZ": true, "HK": true, "S": true, "R": true, "MX": true, "NT": true}

// digitsBy writes a number without its groups and with a point, or returns "" if it cannot have this decimal mark.
func digitsBy(body, mark, other string) string {
	number, exponent := body, ""
	if e := strings.IndexAny(body, "eE"); e >= 0 {
		if _, err := strconv.ParseInt(body[e+1:], 10, 16); err != nil {
			return ""
		}
		number, exponent, other = body[:e], body[e:], " " // a number with an exponent has no groups
	}
	whole, fraction, marked := strings.Cut(number, mark)
	switch {
	case marked && !allDigits(fraction):
		return ""
	case allDigits(whole) && (!marked || mark == "."):
		return body
	case !allDigits(whole):
		if whole = ungrouped(whole, other); whole == "" {
			return ""
		}
	}
	if marked {
		return whole + "." + fraction + exponent
	}
	return whole + exponent
}

// ungrouped returns the digits of a whole number in groups of three, or as in India: 12,34,567. Else it returns "".
func ungrouped(whole, other string) string {
	for _, separator := range [...]string{other, " ", "'", "’", "\u00a0", "\u202f", "\u2009"} {
		head, rest, found := strings.Cut(whole, separator)
		if !found {
			continue
		}
		if !allDigits(head) || len(head) > 3 || head[0] == '0' {
			return ""
		}
		size := 3
		if separator == "," && len(head) < 3 && strings.Index(rest, ",") == 2 {
			size = 2
		}
		for more := true; more; {
			var group string
			if group, rest, more = strings.Cut(rest, separator); !allDigits(group) || more && len(group) != size || !more && len(group) != 3 {
				return ""
			}
		}
		return strings.ReplaceAll(whole, separator, "")
	}
	return ""
}

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

func allDigits(text string) bool {
	for i := range len(text) {
		if text[i]-'0' > 9 {
			return false
		}
	}
	return text != ""
}

// WithoutNoise returns the decimal that a program meant if it printed a binary floating-point number with all its digits: 0.3
// for 0.30000000000000004. It returns any other number as it is, also one with more digits than such a program prints.
func WithoutNoise(number string) string {
	// With fewer decimals the last digit may be meant, and a shorter run of zeros or nines may be chance.
	const leastDecimals, leastRun = 10, 6
	if _, fraction, _ := strings.Cut(number, "."); len(fraction) < leastDecimals {
		return number
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || number != strconv.FormatFloat(f, 'f', -1, 64) && number != strconv.FormatFloat(f, 'g', 17, 64) {
		return number
	}
	meant, _ := strconv.ParseFloat(strconv.FormatFloat(f, 'g', 15, 64), 64) // cannot fail: it was just written
	if short := strconv.FormatFloat(meant, 'f', -1, 64); len(short)+leastRun < len(number) {
		return short
	}
	return number
}
