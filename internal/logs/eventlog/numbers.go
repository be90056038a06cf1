package eventlog

import (
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// exponential matches a number of JSON with an exponent, of a size that ids and times have.
var exponential = regexp.MustCompile(`^(-?\d{1,30}(?:\.\d{1,30})?)[eE][+-]?0?\d{1,2}$`)

func hasExponent(text string) bool {
	return (strings.IndexByte(text, 'e') > 0 || strings.IndexByte(text, 'E') > 0) && exponential.MatchString(text)
}

// wholeDigits writes a number of JSON without its exponent, and a whole one without a point. Other texts stay as they are.
func wholeDigits(text string) string {
	if hasExponent(text) {
		n, _ := new(big.Rat).SetString(text) // cannot fail: it has the form of a number
		decimals, _ := n.FloatPrec()
		return n.FloatString(decimals)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	isZero := fraction != "" && strings.Trim(fraction, "0") == ""
	if digits := strings.TrimPrefix(whole, "-"); isZero && digits != "" && countDigits(digits) == len(digits) {
		return whole
	}
	return text
}

// PlainNumber returns a number of JSON as it names a state or a key: 1001 for 1001.00 and for 1.001e+03. A long number whose
// exponent hides digits stays as it is, since it may stand for several.
func PlainNumber(text string) string {
	plain := wholeDigits(text)
	if plain == text {
		return text
	}
	mantissa, _, _ := strings.Cut(strings.ToLower(text), "e")
	whole, _, _ := strings.Cut(plain, ".")
	if countDigits(whole) > max(exactDigits, countDigits(mantissa)) {
		return text
	}
	return plain
}

// NumberID returns a number of JSON as it names an instance. Unlike PlainNumber, it gives 1.5 for 1.50: a rule may compare a field
// with the text "1.50", but no rule reads an id.
func NumberID(text string) string {
	plain := PlainNumber(text)
	if strings.Contains(plain, ".") && !strings.ContainsAny(plain, "eE") {
		return strings.TrimRight(plain, "0")
	}
	return plain
}

// FormerIDs returns the ids under which releases up to 7fc1694 may have stored the instance that a number of JSON names. The first is
// the id that they gave to this spelling. The list is empty if there is only NumberID.
func FormerIDs(number string) []string {
	plain := NumberID(number)
	// A program that writes the shorter form gives only round numbers an exponent.
	isRound := strings.HasSuffix(plain, "00000") && len(plain) <= exactDigits
	if plain == number && !isRound {
		return nil
	}
	ids := []string{sheetNumber(number), plain}
	if isRound && !strings.Contains(number, "e+0") {
		n, _ := strconv.ParseFloat(plain, 64) // cannot fail: it is a short number
		ids = append(ids, strconv.FormatFloat(n, 'e', -1, 64))
	}
	ids = slices.Compact(ids)
	if len(ids) == 1 {
		return nil
	}
	return ids
}

// readAsNames makes the numbers in some columns of JSON, and in those of the case, the same however they are written.
func (s *tableSource) readAsNames(columns ...int) {
	if s.json == nil {
		return
	}
	s.json.naming = append(s.json.naming, columns...)
	s.json.ids = s.caseColumns
	for _, r := range s.sample {
		clear(r.cells)
		s.json.cellsOf(r.json, r.cells)
	}
}

// idOf returns a number as it names a case.
func (t *jsonTable) idOf(number string) string {
	how := t.log.opts.NumberIDs
	if how == IDsAsWritten {
		return number
	}
	id := NumberID(number)
	if how == IDsUnstated && id != number && id != WrittenID(number) {
		t.log.spellings.shortened = true
	}
	return id
}

// writtenKey returns the key of a record of JSON as IDsAsWritten reads it, and the FormerIDs of the numbers in the key.
func (s *tableSource) writtenKey(r record) (key string, ids []string) {
	var parts []string
	for _, at := range s.caseColumns {
		part := s.name(r.cells, at)
		if isDigit(part[len(part)-1]) {
			if value := s.valueAt(r, at); value.Kind() == jsonrecords.Number {
				ids = append(ids, FormerIDs(string(value))...)
				part = sheetNumber(string(value))
			}
		}
		parts = append(parts, part)
	}
	return joinKey(parts), ids
}

// formerIDs returns Case.FormerIDs for the first record of a case.
func (s *tableSource) formerIDs(r record) []string {
	if s.json == nil || s.log.opts.NumberIDs == IDsAsWritten {
		return nil
	}
	key, ids := s.writtenKey(r)
	if len(ids) > 0 && len(s.caseColumns) > 1 {
		ids = []string{key}
	}
	for i, id := range ids {
		ids[i] = s.log.opts.Prefix + strings.Clone(id)
	}
	return ids
}
