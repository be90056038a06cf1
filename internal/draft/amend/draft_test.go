package amend

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/spec"
)

func TestRulesAndLimitsChangeInEveryNotation(t *testing.T) {
	const (
		moves    = "transitions: [[a, go, b], [b, beat, b]]\n"
		once     = "{name: once, action: go, require: 'count.go in [0]'}"
		soon     = "{name: soon, action: go, expect: beat, within: '1h'}"
		json     = `"transitions": [["a", "go", "b"]], "rules": [{"name": "x", "action": "go", "require": "true"}`
		timedOut = "# why (the timeout in \"a\" was 1h)\n"
	)
	drop := func(i int) func(*Draft) error { return func(d *Draft) error { return d.DropRule(i, "why") } }
	within := func(d *Draft) error { return d.SetWithin(0, 2*time.Hour, "why") }
	timeout := func(state string) func(*Draft) error {
		return func(d *Draft) error { return d.SetTimeout(state, 2*time.Hour, "why") }
	}
	for _, c := range []struct {
		change func(*Draft) error
		// after is empty if the change must fail.
		before, after string
	}{
		{drop(0), moves + "rules:\n  - name: x # mine\n\n    action: go\n    require: >\n      true\n  # next\n  - " + soon,
			moves + "rules:\n  # why\n  # - name: x # mine\n\n  #   action: go\n  #   require: >\n  #     true\n  # next\n  - " + soon},
		{drop(0), "rules:\n- " + once + "\n" + moves, "# rules:\n# why\n# - " + once + "\n" + moves},
		{drop(0), moves + "rules: [" + once + ", " + soon + "]", moves + "# why\n# " + once + "\nrules: [" + soon + "]"},
		{drop(1), json + `, {"name": "y", "action": "go", "require": "true"}]}`, json + "]}"},
		{drop(0), moves + "x-all: &all [" + once + "]\nrules: *all", ""},
		{within, moves + "rules:\n  - " + soon, moves + "rules:\n  # why (the limit was 1h)\n  - " + strings.Replace(soon, "'1h'", "2h", 1)},
		{within, moves + "x-r: &r " + soon + "\nrules:\n  - <<: *r", moves + "x-r: &r " + soon + "\nrules:\n  # why (the limit was 1h)\n  - within: 2h\n    <<: *r"},
		{timeout("a"), moves + "timeouts: {b: &t 1h, a: *t} # both", moves + timedOut + "timeouts: {b: &t 1h, a: 2h} # both"},
		{timeout("b"), moves + "timeouts: {b: &t 1h, a: *t}", ""},
		{timeout("a"), "transition_timeout: 1h\n# all\n" + moves, "transition_timeout: 1h\n" + timedOut + "timeouts: {a: 2h}\n# all\n" + moves},
		{timeout("a"), moves + "transition_timeout: 1h\ntimeouts:\n  b: 5m", moves + "transition_timeout: 1h\ntimeouts:\n  " + timedOut + "  a: 2h\n  b: 5m"},
		{timeout("b"), moves + "transition_timeout: 1h", moves + "# why (transition_timeout was 1h)\ntransition_timeout: 2h"},
	} {
		for _, newline := range []string{"\n", "\r\n"} {
			document := func(rest string) string {
				if strings.HasPrefix(rest, json) {
					return `{"name": "s", ` + rest
				}
				return strings.ReplaceAll("name: s\n"+rest, "\n", newline)
			}
			d, err := NewDraft("s", []byte(document(c.before)))
			if err != nil {
				t.Fatal(err)
			}
			want := document(c.after)
			if c.after == "" {
				want = document(c.before)
			}
			if err := c.change(d); (err != nil) != (c.after == "") || string(d.Document) != want {
				t.Errorf("%v\ngot  %q\nwant %q", err, d.Document, want)
			}
		}
	}
}

func TestAnActionIsNamedAfterItsTarget(t *testing.T) {
	const (
		plain = "name: s\ntransitions: [[a, b, b], [b, d, c], {action: e, in: [a]}]"
		parts = "name: s\nparts: [{name: p, transitions: [[a, done, done]]}, {name: q, transitions: [[x, y, y]]}]"
	)
	for _, c := range []struct{ document, from, to, want string }{
		{plain, "c", "b", "b"},
		{plain, "a", "open+paid", "open+paid"},
		{plain, "a", "d", "to_d"},
		{plain, "a", "e", "to_e"},
		{parts, "a, y", "a, x", "x"},
		{parts, "a, x", "a, done", "to_done"},
		{parts, "a, x", "done, y", "done+y"},
	} {
		d, err := NewDraft("s", []byte(c.document))
		if err != nil {
			t.Fatal(err)
		}
		step := spec.Transition{From: c.from, Action: spec.Unknown, To: c.to}
		if got, err := d.Allow([]Addition{{Transition: step}}, true); err != nil || got.Written[step].Action != c.want {
			t.Errorf("%s: %v %v, want %q", step, got, err, c.want)
		}
	}
}

func TestSideEffectsAreNamed(t *testing.T) {
	const document = `name: s
transitions: [[a, pay, b], [b, c, c]]
rules: [{name: r, action: pay, expect: c, within: 1h}]
prune_timeout: 1d
prunable_states: terminal
`
	for step, want := range map[string]string{
		"a __unknown__ c": `does not count the stored steps as "c"`,
		"c __unknown__ b": `rule "r" is about "pay"`,
		"a pay c":         "several targets",
		"c reopen a":      "are not pruned there",
		"a hold d":        "are pruned there",
	} {
		d, err := NewDraft("s", []byte(document))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Allow(additions(step), false); err != nil || !strings.Contains(strings.Join(d.Warnings, "\n"), want) {
			t.Errorf("%s: %v %q, want %q", step, err, d.Warnings, want)
		}
	}
}

func TestWhichRulesRememberAnAction(t *testing.T) {
	for expression, want := range map[string]bool{
		"count.paid > 0":         true,
		"0 < count.paid":         true,
		`sum["paid"].amount > 0`: true,
		`count['paid'] > 0`:      true,
		"last.paid.due - time":   true,
		"count.paid_out > 0":     false,
		"data.paid > 0":          false,
		"sum.discount.paid > 0":  false,
	} {
		for _, r := range []spec.Rule{{Require: expression}, {When: expression}, {Within: expression}} {
			if got := dependsOnAction(r, "paid"); got != want {
				t.Errorf("%+v: %v, want %v", r, got, want)
			}
		}
	}
}
