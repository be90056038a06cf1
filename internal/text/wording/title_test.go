package wording

import (
	"strings"
	"testing"
)

func TestTitle(t *testing.T) {
	for description, want := range map[string]string{
		"":                                   "",
		" \n":                                "",
		"Refunds never\n  exceed the price.": "Refunds never exceed the price",
		"Ship within 2d. It held 12 times.":  "Ship within 2d",
		"The fee is 2.5. Ask sales why.":     "The fee is 2.5",
		"It equals data.total. Not if VIP.":  "It equals data.total",
		"Cards, e.g. Visa, need a code.":     "Cards, e.g. Visa, need a code",
		"The total incl. VAT is paid. Why?":  "The total incl. VAT is paid",
		"Fees etc. are paid first":           "Fees etc. are paid first",
		strings.Repeat("longer ", 30):        strings.Repeat("longer ", 21) + "longer…",
		strings.Repeat("語", 200):             strings.Repeat("語", 160) + "…",
	} {
		if got := Title(description); got != want {
			t.Errorf("Title(%q) = %q, want %q", description, got, want)
		}
	}
}
