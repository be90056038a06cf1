package eventlog

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/text/quantity"
	"github.com/spexio/spex/internal/verdict/rules"
)

// amountEvidence is what the amounts of a column have shown.
type amountEvidence struct {
	// point and comma are the first texts that allow only that mark.
	point, comma string
	// whole is the first small number without a mark. A program that writes 1.500 for one and a half writes 800.000, not 800.
	whole string
	// guessed is the first text that was read with a point although nothing showed it.
	guessed string
	// guesses counts such texts, until they count as misread.
	guesses  int64
	currency string
}

func (e *amountEvidence) see(text string, a quantity.Amount) {
	switch mark := a.Shows(); {
	case mark == quantity.Point && e.point == "":
		e.point = strings.Clone(text)
	case mark == quantity.Comma && e.comma == "":
		e.comma = strings.Clone(text)
	case mark == 0 && e.whole == "" && text != "0" && len(text) <= len("999") && countDigits(text) == len(text):
		e.whole = strings.Clone(text)
	}
}

// mark returns the only mark that the column has shown, or 0.
func (e *amountEvidence) mark() quantity.Mark {
	switch {
	case e.point != "" && e.comma == "":
		return quantity.Point
	case e.comma != "" && e.point == "":
		return quantity.Comma
	}
	return 0
}

func (r *FieldReader) amount(text string, isNumber bool) (string, error) {
	if isNumber {
		return r.withoutNoise(text), nil
	}
	a, ok := quantity.ParseAmount(text)
	if !ok {
		return r.checked(text), nil
	}
	e := &r.amounts
	e.see(text, a)
	if e.guessed != "" && e.comma != "" {
		r.values.misread, e.guesses = r.values.misread+e.guesses, 0
		r.values.say(r.name, "%q has a decimal comma, so %q and others before it may have been misread: give --decimal-mark comma", e.comma, e.guessed)
	}
	if e.currency == "" {
		e.currency = strings.Clone(a.Currency)
	} else if a.Currency != "" && a.Currency != e.currency {
		r.values.say(r.name, "the amounts are in %s and in %s, and rules see only their numbers", e.currency, a.Currency)
	}
	mark := cmp.Or(r.values.DecimalMark, e.mark())
	if mark != 0 || !a.Ambiguous() {
		return r.withoutNoise(a.With(mark)), nil
	}
	why := "nothing shows which"
	switch isPlain := a.ByPoint == text; {
	case e.point != "":
		why = fmt.Sprintf("the column has both %q and %q", e.point, e.comma)
	case isPlain && e.whole != "" && strings.HasSuffix(text, "0"):
		why = fmt.Sprintf("it stands beside %q", e.whole)
	case isPlain:
		if e.guesses++; e.guessed == "" {
			e.guessed = strings.Clone(text)
			r.values.say(r.name, "%q was read with a decimal point: if it means %s, give --decimal-mark comma", text, a.ByComma)
		}
		return text, nil
	}
	return text + " (ambiguous)", fmt.Errorf("%q may be %s with --decimal-mark point, or %s with --decimal-mark comma: %s; give one of these", text, a.ByPoint, a.ByComma, why)
}

// withoutNoise takes off a number the digits that only floating point has put there.
func (r *FieldReader) withoutNoise(number string) string {
	if r.values.cells.isBook && strings.Contains(number, ".") {
		// A workbook stores 59.9 as 59.899999999999999, and shows 15 digits.
		if f, err := strconv.ParseFloat(number, 64); err == nil {
			return r.checked(strconv.FormatFloat(f, 'g', 15, 64))
		}
	}
	meant := quantity.WithoutNoise(number)
	if meant != number {
		r.values.say(r.name, "%s was read as %s: its last digits are an error of binary floating point", number, meant)
	}
	return r.checked(meant)
}

// checked returns a number, with a note if rules cannot read it.
func (r *FieldReader) checked(number string) string {
	if rules.Valid(r.kind, number) {
		return number
	}
	return r.unread(number, fmt.Errorf("%.40q is no amount with up to 20 digits before the mark and 18 after", number))
}
