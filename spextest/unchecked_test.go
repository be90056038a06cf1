package spextest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
)

// oneStep is a test run that takes one step of a sale, which it begins unless the step adopts it.
type oneStep struct {
	t      *testing.T
	begin  bool
	action string
	option client.StepOption
}

func (s oneStep) Run() int {
	if s.begin {
		if _, err := Manager().Init(s.t.Context(), "sale", "s"); err != nil {
			s.t.Error(err)
		}
	}
	if s.action != "" {
		if _, err := Manager().Transition(s.t.Context(), "s", s.action, "", s.option); err != nil {
			s.t.Error(err)
		}
	}
	return 0
}

func TestWhatWasNotChecked(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sale.yaml")
	const text = "{name: sale, model: specification, transitions: [[new, pay, paid], [paid, ship, shipped]], data: {amount: number}," +
		" rules: [{name: positive, action: pay, require: data.amount > 0}]}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	unused := filepath.Join(t.TempDir(), "lamp.yaml")
	if err := os.WriteFile(unused, []byte("{name: lamp, model: specification, transitions: [[dark, light, lit]]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	pay := func(field string) oneStep {
		return oneStep{begin: true, action: "pay", option: client.WithData(map[string]string{field: "5"})}
	}
	adopt := oneStep{action: "ship", option: client.WithAdopt("sale")}
	held := oneStep{begin: true, action: "pay", option: client.WithAfter("never")}
	strict := []Option{FailOnUnchecked()}
	for name, tc := range map[string]struct {
		run           oneStep
		options       []Option
		partial, want string
		code          int
	}{
		"adopted":                      {run: adopt, want: "shown 1 of 2 transitions of the specification; missing:\n    new --[pay]-> paid\n"},
		"held":                         {run: held, want: "NOT CHECKED: steps wait for earlier steps", code: 1},
		"held in a part":               {run: held, partial: "-run", want: "NOT CHECKED: steps wait for earlier steps", code: 1},
		"held, only reported":          {run: held, options: []Option{ReportOnly()}, want: "steps wait for earlier steps"},
		"misspelt":                     {run: pay("Amount"), want: `sale: NOT CHECKED: rule "positive" could`, code: 1},
		"misspelt in a part":           {run: pay("Amount"), partial: "-run", want: `NOT CHECKED: rule "positive" could`, code: 1},
		"misspelt, allowed":            {run: pay("Amount"), options: []Option{AllowUnchecked()}, want: `NOT CHECKED: rule "positive" could`},
		"held, allowed":                {run: held, options: []Option{AllowUnchecked()}, want: "NOT CHECKED: steps wait for earlier steps", code: 1},
		"checked, strict":              {run: pay("amount"), options: strict, want: "allows all"},
		"unused rule":                  {run: adopt, want: `sale: rule "positive" has not run`},
		"unused rule, strict":          {run: adopt, options: strict, want: `NOT CHECKED: rule "positive" has not run`, code: 1},
		"unused rule in a part":        {run: adopt, options: strict, partial: "-run", want: `sale: rule "positive" has not run`},
		"unused specification":         {run: pay("amount"), options: []Option{Specs(unused)}, want: "lamp: no test has begun an instance"},
		"unused specification, strict": {run: pay("amount"), options: append(strict, Specs(unused)), want: "lamp: NOT CHECKED: no steps", code: 1},
		"no step":                      {want: "sale: NOT CHECKED: no steps", code: 1},
		"no step in a part":            {partial: "-run", want: "only a part of the tests ran"},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			tc.run.t = t
			options := []Option{Specs(file), Dir(t.TempDir()), Output(&out), func(c *config) { c.partial = func() string { return tc.partial } }}
			code := Run(tc.run, append(options, tc.options...)...)
			if code != tc.code || !strings.Contains(out.String(), tc.want) || strings.Contains(out.String(), "model") {
				t.Errorf("status %d:\n%s", code, &out)
			}
		})
	}
}
