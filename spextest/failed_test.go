package spextest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A run that fails changes no model. Its steps stay in a file beside the model until a run
// passes.
func TestFailedRuns(t *testing.T) {
	part := Option(func(c *config) { c.partial = func() string { return "-run" } })
	const (
		less = "Specification: orders\nLearning mode: false\n\nnil --[__initialisation__]-> new\nnew --[pay]-> paid\npaid --[ship]-> done\n"
		paid = "Specification: orders\nLearning mode: false\n\nnil --[__initialisation__]-> new\nnew --[pay]-> paid\n"
	)
	stolen := strings.Replace(paid, "new --[pay]-> paid\n", "new --[pay]-> paid\nnew --[steal]-> done\n", 1)
	type step struct {
		walks string
		tests int // the status of the tests
		opts  []Option
		code  int
		file  string
		seen  string
	}
	for name, steps := range map[string][]step{
		"forbidden": {
			{walks: "prps", file: whole},
			{walks: "p x", code: 1, file: whole, seen: stolen},
			{walks: "ps", tests: 2, code: 2, file: whole, seen: less},
			{walks: "prps", file: whole},
		},
		"nothing was there": {
			{walks: "ps", code: 1, seen: less},
			{walks: "", code: 1},
		},
		"what was seen is no model": {
			{walks: "prps", file: whole},
			{walks: "p x", code: 1, file: whole, seen: stolen},
			{walks: "p", opts: []Option{Merge()}, file: whole},
		},
		"a merge is of what is allowed": {
			{walks: "prps", file: whole},
			{walks: "p x", opts: []Option{Merge()}, code: 1, file: whole, seen: stolen},
		},
		"a model is gathered by merges": {
			{walks: "ps", opts: []Option{part, Merge()}, code: 1, file: less},
			{walks: "pr", opts: []Option{part, Merge()}, file: whole},
		},
		"a part of the tests": {
			{walks: "p", tests: 1, code: 1, seen: paid},
			{walks: "", opts: []Option{part}, seen: paid}, // none of them was about orders
			{walks: "p", opts: []Option{part}},
		},
		"only reported": {
			{walks: "p x", tests: 1, opts: []Option{ReportOnly()}, code: 1, seen: stolen},
			{walks: "p x", opts: []Option{ReportOnly()}, file: stolen},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for i, s := range steps {
				got := run(t, dir, s.walks, s.tests, s.opts...)
				if got.code != s.code || got.file != s.file || got.seen != s.seen {
					t.Fatalf("run %d: code %d, want %d\n%s\nthe model:\n%s\nbeside it:\n%s", i+1, got.code, s.code, got.output, got.file, got.seen)
				}
			}
			// A program that looks for models must find nothing else.
			files, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				if filepath.Ext(f.Name()) == ".spex" && f.Name() != "orders.spex" {
					t.Errorf("%s looks like a model", f.Name())
				}
			}
		})
	}
}

// invoices is a suite that also takes the steps that another specification allows.
type invoices struct {
	tests
	t *testing.T
}

func (i invoices) Run() int {
	id := ID(i.t, "invoice")
	if _, err := Manager().Init(i.t.Context(), "invoices", id); err != nil {
		i.t.Error(err)
	}
	if _, err := Manager().Transition(i.t.Context(), id, "send", "sent"); err != nil {
		i.t.Error(err)
	}
	return i.tests.Run()
}

// One model that differs from its specification fails the run, and then no model is written.
func TestFailedRunOfTwoModels(t *testing.T) {
	dir, specs := t.TempDir(), t.TempDir()
	for name, text := range map[string]string{"orders": orders, "invoices": "name: invoices\nmodel: learned\ntransitions:\n  - {from: new, action: send, to: sent}\n"} {
		if err := os.WriteFile(filepath.Join(specs, name+".yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	all := func(c *config) { c.partial = func() string { return "" } }
	for _, s := range []struct {
		walks string
		code  int
		files string
	}{
		{"x", 1, "invoices.spex.seen orders.spex.seen"},
		{"prps", 0, "invoices.spex orders.spex"},
	} {
		var out bytes.Buffer
		if code := Run(invoices{tests{t, s.walks, 0}, t}, Specs(specs), Dir(dir), Output(&out), all); code != s.code {
			t.Errorf("%s: code %d\n%s", s.walks, code, out.String())
		}
		files, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.ReplaceAll(strings.Join(files, " "), dir+string(filepath.Separator), ""); got != s.files {
			t.Errorf("%s: there are %s\n%s", s.walks, got, out.String())
		}
	}
}

// Packages whose steps change together do not wait for each other: a part that is correct is
// written even while the part of another package still has the old steps.
func TestPartsThatAreOutOfDate(t *testing.T) {
	dir := t.TempDir()
	old := "Specification: orders\nLearning mode: false\n\nnil --[__initialisation__]-> new\nnew --[order]-> paid\n"
	for _, file := range []string{"parts/a/orders.spex", "parts/b/orders.spex", "orders.spex"} {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(old), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := run(t, dir, "ps", 0, Shared("a")); got.code != 1 || got.file != old || got.seen != "" || !strings.Contains(got.output, "part alone is fine") {
		t.Fatalf("the first package: code %d\n%s\n%s", got.code, got.output, got.file)
	}
	for _, part := range []string{"b", "a"} {
		walks := map[string]string{"a": "ps", "b": "pr"}[part]
		if got := run(t, dir, walks, 0, Shared(part)); got.code != 0 || got.file != whole {
			t.Fatalf("package %s: code %d\n%s\n%s", part, got.code, got.output, got.file)
		}
	}
}

// The form of the first identifier of a name must never change.
func TestIDs(t *testing.T) {
	ids.reset()
	defer ids.reset()
	var got []string
	for _, name := range []string{"a", "a", "b", "a#3", "a", "a#3", "sub/a"} {
		got = append(got, ID(t, name))
	}
	t.Run("sub", func(t *testing.T) { got = append(got, ID(t, "a")) })
	if want := "a a#2 b a#3 a#4 a#3#2 sub/a sub/a#2"; strings.ReplaceAll(strings.Join(got, " "), t.Name()+"/", "") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}
