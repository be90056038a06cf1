package expr

import (
	"testing"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

const cleared = `{"nil":null,"n":2,"zero":0,"empty":"","no":false,"o":{"nil":null,"k":"v"},"l":[null,1],"body":"{\"nil\":null}"}`

// wantOfCleared evaluates expressions on the record cleared, whose item is its field o.
func wantOfCleared(t *testing.T, cases map[string]string) {
	t.Helper()
	for source, want := range cases {
		x, err := CompileWithItem(source, Text)
		if err != nil {
			t.Fatalf("%s: %v", source, err)
		}
		r := &Record{JSON: cleared}
		r.SetItem(r.JSON.Get(jsonrecords.PathOf("o")))
		got, err := x.Text(r)
		if IsMissing(err) {
			got = "missing"
		} else if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", source, got, want)
		}
	}
}

func TestNullTakesTheDefault(t *testing.T) {
	wantOfCleared(t, map[string]string{
		`e.?nil.orValue("d")`:                         "d",
		`e[?"nil"].orValue("d")`:                      "d",
		`e.o.?nil.orValue("d")`:                       "d",
		`e.?o.?nil.orValue("d")`:                      "d",
		`e.?o.nil.orValue("d")`:                       "d",
		`e.l[?0].orValue("d")`:                        "d",
		`e.l.first().orValue("d")`:                    "d",
		`item.?nil.orValue("d")`:                      "d",
		`parseJSON(e.body).?nil.orValue("d")`:         "d",
		`e.?nil.or(e.?n)`:                             "2",
		`e.?nil.or(e.?n).value()`:                     "2",
		`e.?nil.or(e.?none).or(e.?n)`:                 "2",
		`e.?none.or(e.?nil).orValue("d")`:             "d",
		`e.?nil.or(e.?none).orValue("d")`:             "d",
		`e.?nil.orValue(e.o.?nil.orValue("d"))`:       "d",
		`e.?nil.orValue(e.o).k`:                       "v",
		`e.?nil.orValue(1) + e.n`:                     "3",
		`e.?nil.orValue("d") == "d"`:                  "true",
		`e.?nil.orValue(2) == e.n`:                    "true",
		`size(e.?nil.orValue([]))`:                    "0",
		`"a" + string(e.?nil.orValue(""))`:            "a",
		`[{"a": e.nil}].map(x, x.?a.orValue(7))[0]`:   "7",
		`{"d": "code"}[?e.?nil.orValue("d")].value()`: "code",
		`e.nil == null ? e.?nil.orValue("d") : "x"`:   "d",
		`(e.?nil.orValue(true) ? e.nil : 1) == null`:  "true",
		`e.?nil.orValue(1 / e.zero)`:                  "division by zero",
	})
}

// These are CEL's own results, on which released mappings may rely.
func TestNullKeepsItsMeaningElsewhere(t *testing.T) {
	wantOfCleared(t, map[string]string{
		`e.?zero.orValue(1)`:                            "0",
		`e.?empty.orValue("d")`:                         "",
		`e.?no.orValue(true)`:                           "false",
		`e.?n.orValue(1 / e.zero)`:                      "2",
		`e.?n.or(e.?zero)`:                              "2",
		`e.?none.orValue("d")`:                          "d",
		`e.?nil.?k.orValue("d")`:                        "d",
		`e.?nil[?0].orValue("d")`:                       "d",
		`e.l[?5].orValue("d")`:                          "d",
		`e.none.?k.orValue("d")`:                        "missing",
		`dyn(e.n).orValue("d")`:                         "no such overload",
		`e.?nil`:                                        "missing",
		`e.?nil.orValue(null)`:                          "missing",
		`e.nil == null`:                                 "true",
		`has(e.nil)`:                                    "true",
		`"nil" in e`:                                    "true",
		`e.?nil.hasValue()`:                             "true",
		`e.?nil == optional.of(null)`:                   "true",
		`e.?nil.value() == null`:                        "true",
		`e.?nil.optMap(v, v == null).orValue(false)`:    "true",
		`size([?e.?nil, ?e.?none])`:                     "1",
		`e.?nil.or(e.?none).hasValue()`:                 "true",
		`e.?nil.or(e.?none).value()`:                    "missing",
		`e.?nil.orValue("d") == null`:                   "true",
		`e.?none.orValue("d") == null`:                  "false",
		`null != e.?nil.orValue("d")`:                   "false",
		`e.?nil.orValue("d") in [null, "x"]`:            "true",
		`e.?nil.or(e.?n).orValue("d") == null`:          "true",
		`e.?nil.or(e.?n).value() == null`:               "true",
		`e.?none.orValue(e.?nil.orValue("d")) == null`:  "true",
		`(e.no ? 1 : e.?nil.orValue(1)) == null`:        "true",
		`{2: null, 3: dyn("three")}[?e.n].orValue("d")`: "missing",
		`[dyn("zero"), "one", null][?e.n].orValue("d")`: "missing",
		`{1: null, 3: dyn("three")}[?e.n].orValue("d")`: "d",
		`e.?nil.orValue(null) != e.?none.orValue(null)`: "false",
		`e.?nil.orValue(null) != e.o.?k.orValue(null)`:  "true",
	})
}

// A condition is also evaluated term by term, and terms such as e.nil == null do without the interpreter.
func TestTermsAgreeAboutNull(t *testing.T) {
	x, err := Compile(`e.nil == null && has(e.nil) && e.?nil.orValue("d") == "d" && e.?nil.orValue("d") == null`, Condition)
	if err != nil {
		t.Fatal(err)
	}
	conditions := []*Expr{x}
	for _, pair := range x.Terms().All {
		conditions = append(conditions, pair.All[0].Condition, pair.All[1].Condition)
	}
	for _, condition := range conditions {
		if holds, err := condition.Holds(&Record{JSON: cleared}); !holds || err != nil {
			t.Errorf("%s: %v, %v", condition, holds, err)
		}
	}
}

func TestEarlierReleasesSentNoDefaultForNull(t *testing.T) {
	x, err := Compile(`e.?nil.orValue("d")`, Text)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := x.Text(&Record{JSON: cleared, Floating: true}); !IsMissing(err) {
		t.Errorf("got %q, %v", text, err)
	}
}
