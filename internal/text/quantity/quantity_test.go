package quantity

import (
	"strings"
	"testing"
)

func TestAmounts(t *testing.T) {
	// An ambiguous amount has its numbers by point and by comma.
	for text, want := range map[string]string{
		"12": "12", "-12.50": "-12.50", "59,90": "59.90", "0,125": "0.125", "1234,567": "1234.567", ",5": "0.5", "1,5E+3": "1.5E+3", "1.234e3": "1.234e3",
		"1,234.50": "1234.50", "1.234,50": "1234.50", "1.234.567": "1234567", "12,34,567.80": "1234567.80", "1 234,5": "1234.5", "1\u202f234": "1234",
		"CHF 1'234.50": "1234.50", "Fr. 12.-": "12.00", "Fr.12": "12", "1.200,- €": "1200.00", "R$ 7,10": "7.10", "7.10 USD": "7.10", "99 zł": "99", "$.99": "0.99",
		"-$1,234.50": "-1234.50", "$-5": "-5", "($5.00)": "-5.00", "$ (5.00)": "-5.00", "5,00-": "-5.00", "−5": "-5", "+5 €": "5",
		"2.000": "2.000 or 2000", "-1,234": "-1234 or -1.234", "£12,345": "12345 or 12.345",
		"": "", "-": "", "5%": "", "5k": "", "5 MIO": "", "5 M$": "", "5 K€": "", "50¢": "", "5 CR": "", "(-5)": "", "(5": "", "--5": "", "$5 €": "", "1,2,3": "", "1,23.4": "",
		"14.03.2026": "", "1 2": "", "5-7": "", "1,234 567": "", "0x10": "", "1e": "",
	} {
		got := ""
		if a, ok := ParseAmount(text); ok && a.Ambiguous() {
			got = a.With(Point) + " or " + a.With(Comma)
		} else if ok {
			if got = a.With(Point); got != a.With(Comma) {
				t.Errorf("%q is certain, but the mark changes it", text)
			}
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestWithoutNoise(t *testing.T) {
	for text, want := range map[string]string{
		"0.30000000000000004": "0.3", "59.899999999999999": "59.9", "-23.990000000000002": "-23.99", "0.9999999999999999": "1",
		"1.000000000000000001": "", "0.3333333333333333": "", "1000000.000000001": "", "0.000000000000000001": "", "0.1234567890123": "", "19.90": "",
	} {
		if want == "" {
			want = text
		}
		if got := WithoutNoise(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestDurations(t *testing.T) {
	for text, want := range map[string]string{
		"PT15M": "15m0s", "P1DT2H": "26h0m0s", "P2W": "336h0m0s", "PT0,5S": "500ms", "-PT1H30M": "-1h30m0s", "P-1DT2H": "-22h0m0s", "P0Y0M0DT0H9M0S": "9m0s", "PT0S": "0s",
		"00:15:00": "15m0s", "08:09:08": "8h9m8s", "36:00:00.25": "36h0m0.25s", "-00:15:00": "-15m0s", "-1.02:00:00": "-26h0m0s", "+01 02:00:00.000": "26h0m0s",
		"2 days, 3:00:00": "51h0m0s", "-1 day, 23:45:00": "-15m0s", "-1 days -02:00:00": "-26h0m0s", "3 Days": "72h0m0s", "-1h 5m": "-1h5m0s", "15 Min": "15m0s",
	} {
		if got, err := ParseDuration(text); err != nil || got.String() != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"P1M": "no fixed length", "1 year 2 days": "no fixed length", "15:00": "hours or minutes", "900": "no unit", "P999999D": "292 years",
		"": "write it like", "P": "write it like", "-": "write it like", "1M": "write it like", "-1 23:45:00": "write it like", "00:61:00": "write it like", "5 apples": "write it like",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}
