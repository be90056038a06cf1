package spextest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

type testsFunc func()

func (f testsFunc) Run() int { f(); return 0 }

func TestRefusedAsynchronousSteps(t *testing.T) {
	file := filepath.Join(t.TempDir(), "lamp.yaml")
	if err := os.WriteFile(file, []byte("{name: lamp, model: specification, transitions: [[dark, light, lit]]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	queued := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	lamp := func(spec, action string) testsFunc {
		return func() {
			id := ID(t, "lamp")
			queued(Manager().InitAsync(t.Context(), spec, id))
			queued(Manager().TransitionAsync(t.Context(), id, action, "lit"))
		}
	}
	strays := testsFunc(func() {
		lamp("lamp", "light")()
		for i := range maxRefusals + 2 {
			queued(Manager().TransitionAsync(t.Context(), fmt.Sprint("stray-", i), "light", "lit"))
		}
	})
	partial := func(why string) Option { return func(c *config) { c.partial = func() string { return why } } }
	const named = `the beginning of the instance "TestRefusedAsynchronousSteps/lamp" in TestRefusedAsynchronousSteps`
	for _, tc := range []struct {
		name    string
		tests   testsFunc
		option  Option
		code    int
		refused string
	}{
		{"correct steps", lamp("lamp", "light"), partial(""), 0, ""},
		{"a forbidden step is stored", lamp("lamp", "smash"), partial(""), 1, ""},
		{"an unknown specification", lamp("lmap", "light"), partial(""), 1, named},
		{"in a part of the tests", lamp("lmap", "light"), partial("-run"), 1, named},
		{"only reported", lamp("lmap", "light"), ReportOnly(), 0, named},
		{"beside a correct instance", strays, partial(""), 1, `the step light to lit of the instance "stray-`},
		{"too many to list", strays, partial(""), 1, "2 more asynchronous steps"},
	} {
		var out bytes.Buffer
		code := Run(tc.tests, Specs(file), Output(&out), tc.option)
		if got := out.String(); code != tc.code || !strings.Contains(got, tc.refused) || strings.Contains(got, "REFUSED") != (tc.refused != "") {
			t.Errorf("%s: status %d:\n%s", tc.name, code, got)
		}
	}
}
