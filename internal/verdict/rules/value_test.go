package rules

import (
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// forms has texts with the form in which keys and findings store them, "" for malformed ones.
var forms = map[typesv1.DataType]map[string]string{
	typesv1.DataType_DATA_TYPE_NUMBER: {
		"5.00": "5", "+05": "5", "-0": "0", ".5": "0.5", "5.": "5", "-1.5E+3": "-1500", "1e-18": "0.000000000000000001", "0e999": "0",
		"1e19": "10000000000000000000", "1.0000000000000000000000": "1",
		"-99999999999999999999.999999999999999999": "-99999999999999999999.999999999999999999",
		"": "", ".": "", "-": "", "1e": "", "1e20": "", "1e-19": "", "100000000000000000000": "", "60,00": "", " 5": "", "1_000": "",
		"0x10": "", "NaN": "", "Inf": "", "--1": "", "1.2.3": "", "٣": "",
	},
	typesv1.DataType_DATA_TYPE_TIME: {
		"2026-03-14T10:00:00+01:00": "2026-03-14T09:00:00Z", "2026-03-14 09:00:00.50z": "2026-03-14T09:00:00.5Z",
		"0000-01-01T00:00:00Z": "0000-01-01T00:00:00Z", "9999-12-31T23:59:59.999999999Z": "9999-12-31T23:59:59.999999999Z",
		"2026-03-14": "", "2026-03-14T09:00:00": "", "2026-02-29T00:00:00Z": "", "2026-03-14T24:00:00Z": "", "2016-12-31T23:59:60Z": "",
		"2026-03-14T9:00:00Z": "", "2026-03-14T09:00:00,5Z": "", "2026-03-14T09:00:00+24:00": "", "1773478800": "",
	},
	typesv1.DataType_DATA_TYPE_DURATION: {
		"90s": "1m30s", "2d12h": "60h0m0s", "-1.5h": "-1h30m0s", "1ms1us1µs1ns": "1.002001ms", "2562047h": "2562047h0m0s",
		"": "", "5": "", "s": "", "0.5ns": "", "2562048h": "", "2562047h1h": "", "1w": "", "1h 5m": "", "PT5M": "",
	},
	typesv1.DataType_DATA_TYPE_BOOL: {"true": "true", "True": "true", "FALSE": "false", "1": "", "yes": "", "": ""},
	typesv1.DataType_DATA_TYPE_TEXT: {" Ä 5.0": " Ä 5.0"},
}

func TestFormsAreFrozen(t *testing.T) {
	for kind, texts := range forms {
		for text, want := range texts {
			if v, ok := parse(kind, text); ok != (want != "") || ok && v.format(kind) != want {
				t.Errorf("%v %q: got %q, %t; want %q", kind, text, v.format(kind), ok, want)
			}
		}
	}
	if got := DataOf(map[string]string{"b": "", "a": "ü"}); got != "\x01a\x02ü\x01b\x00" {
		t.Errorf("data is stored as %q", got)
	}
}

// FuzzValue checks that the stored form of a value means the same.
func FuzzValue(f *testing.F) {
	for _, texts := range forms {
		for text := range texts {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		for kind := range forms {
			v, ok := parse(kind, text)
			if !ok {
				continue
			}
			// A zone can move a time out of the years with four digits.
			if again, ok := parse(kind, v.format(kind)); again != v && (ok || kind != typesv1.DataType_DATA_TYPE_TIME) {
				t.Errorf("%v %q is stored as %q", kind, text, v.format(kind))
			}
		}
	})
}
