package expr

import (
	"fmt"
	"strings"
	"testing"
)

const numbers = `{"cents":1999,"net":19.99,"tenth":0.1,"fifth":0.2,"n":4,"zero":0,"id":1001000.0,"wei":1.000000000000000001,"long":12345678901234567.89,
"c":0.10000000000000001,"text":"12345678901234567.89","most":9223372036854775807,"far":1e999,"list":[0.1,0.2]}`

func calculated(t *testing.T, source string, r *Record) string {
	t.Helper()
	x, err := Compile(source, Text)
	if err != nil {
		t.Fatalf("%s: %v", source, err)
	}
	text, err := x.Text(r)
	if err != nil {
		return "error: " + err.Error()
	}
	return text
}

func TestArithmeticIsExact(t *testing.T) {
	for source, want := range map[string]string{
		`e.cents / 100.0`: "19.99", `double(e.cents) / 100`: "19.99", `e.cents * 0.01`: "19.99", `e.net + e.n`: "23.99", `e.n - e.net`: "-15.99",
		`e.tenth + e.fifth`: "0.3", `e.tenth + e.fifth == 0.3`: "true", `e.net * 100`: "1999", `int(e.net * 100)`: "1999", `e.net * 1.19 + 1`: "24.7881",
		`1 + 0.5`: "1.5", `e.n > 3 ? e.net * 0.5 : 0`: "9.995", `e.list.map(x, x * 3)[0]`: "0.3", `e.c + e.fifth`: "0.3",
		`e.n / 6.0`: "0.666666666666666667", `e.n / 3.0 * 3`: "4", `"%.2f".format([e.n / 3.0])`: "1.33",
		`e.wei + 1`: "2.000000000000000001", `-e.long`: "-12345678901234567.89", `int(e.long)`: "12345678901234567", `double(e.text) + 0.01`: "12345678901234567.9",
		`1 < e.wei`: "true", `e.wei <= 1.0`: "false", `e.wei == 1`: "false", `e.long == double(e.text)`: "true", `double(e.most) + 1`: "9223372036854775808",
		`"o-" + string(e.id)`: "o-1001000", `string(e.wei)`: "1.000000000000000001", `"a" < "b"`: "true",
		`timestamp("2026-01-01T00:00:00Z") + duration("1h")`: "2026-01-01T01:00:00Z", `([1] + [2])[1]`: "2",
		`e.net / e.zero`: "error: the number is too large, or comes from a division by zero", `e.far + 1.0`: "error: the number is too large",
		`e.most + 1`: "error: integer overflow", `e.text + 1`: "error: a text and a number", `e.list < 1`: "error: no such overload",
	} {
		r := &Record{JSON: numbers}
		if got := calculated(t, source, r); got != want && !(strings.HasPrefix(want, "error") && strings.HasPrefix(got, want)) || r.Remainder != "" {
			t.Errorf("%s: got %s, want %s; remainder %q", source, got, want, r.Remainder)
		}
	}
}

func TestWholeNumbersDivideAsBefore(t *testing.T) {
	for source, want := range map[string]string{`e.cents / 100`: "19; 1999 / 100 gives 19", `e.n / 2`: "2; ", `e.cents % 100`: "99; ", `int(e.cents / 100.0)`: "19; "} {
		r := &Record{JSON: numbers}
		if got := calculated(t, source, r) + "; " + r.Remainder; got != want {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}
	}
}

func TestFloatingIsWhatEarlierReleasesSent(t *testing.T) {
	for source, want := range map[string]string{`e.tenth + e.fifth`: "0.30000000000000004", `e.wei * 1.0`: "1", `string(e.id)`: "1.001e+06"} {
		if got := calculated(t, source, &Record{JSON: numbers, Floating: true}); got != want {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}
	}
}

func TestConstants(t *testing.T) {
	compiled := func(source string, want Result) *Expr {
		x, err := Compile(source, want)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	results := compiled(`e.a == "no" ? "x" : e.b ? {"key": "y"}[?e.c].orValue("z") : e.d + "part"`, Text).Results()
	if got := fmt.Sprint(results); got != "[x y z]" {
		t.Error(got)
	}
	when := compiled(`"a" == e["t"] && !(e.t in ["b", "c"]) || e.t != "d" || e.u == "e" || e.t.lowerAscii() == "f"`, Condition)
	for subject, want := range map[string]string{`e.t`: "[{a false} {b true} {c true} {d true}]", `e.t.lowerAscii( )`: "[{f false}]", `e.v`: "[]"} {
		if got := fmt.Sprint(when.ComparisonsWith(compiled(subject, Text))); got != want {
			t.Errorf("%s: got %s, want %s", subject, got, want)
		}
	}
}
