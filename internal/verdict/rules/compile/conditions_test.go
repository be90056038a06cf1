package compile

import (
	"strings"
	"testing"
)

func TestFalseConditions(t *testing.T) {
	s, err := Parse("sale.yaml", []byte("name: sale\ntransitions: [[a, pay, b]]\ndata: {n: number, s: text, at: time}\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ expression, values, want string }{
		{"data.n > 0", "0", "data.n > 0"},
		{"data.n > 0 && count.pay == 0 && data.n < 9", "9; 1; 9", "count.pay == 0; data.n < 9"},
		{"has(data.s)&&has(data.n)", "(unknown); 1", "has(data.s)"},
		{"data.n > 0 && has(data.s)", "(unknown); (unknown)", "has(data.s)"},
		{`data.s == "ä && (" && data.n > 0`, "ä && (; 0", "data.n > 0"},
		{"(data.n > 5 && data.n < 7 || data.n == 0) && data.n > 0", "1; 1; 1; 1", "(data.n > 5 && data.n < 7 || data.n == 0)"},
		{"data.n > 0 && data.n > 5 || data.n == 0", "1; 1; 1", "data.n > 0 && data.n > 5 || data.n == 0"},
		{"data.n > 0 && data.n < 5 ? data.n == 9 : true", "1; 1; 1", "data.n > 0 && data.n < 5 ? data.n == 9 : true"},
		{"data.n > 0 && data.n == (has(last.n) ? last.n : 0) * 2", "1; 1; (unknown); (unknown)", "data.n == (has(last.n) ? last.n : 0) * 2"},
		{"data.n > 0 // && data.n > 1", "0", "data.n > 0 // && data.n > 1"},
		{`time < data.at && state in ["b"]`, "2015-01-02T00:00:00Z; 2015-01-01T00:00:00Z; b", "time < data.at"},
		{"data.n > 0 && data.n < 9", "0", ""},
		{"data.n > 0", "0; 0", ""},
		{`data.s == "` + strings.Repeat("x", 99) + `" && data.n > 0`, strings.Repeat("x", 80) + "…; 0", "data.n > 0"},
		{"data.n > 0", "card", ""},
	} {
		if got := strings.Join(FalseConditions(s, c.expression, strings.Split(c.values, "; ")), "; "); got != c.want {
			t.Errorf("%s for %s: got %q, want %q", c.expression, c.values, got, c.want)
		}
	}
}
