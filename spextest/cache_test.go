package spextest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
)

// module is a module whose only package is tested with spextest. Its specification is in a
// directory beside the package.
var module = map[string]string{
	"a/a_test.go": `package a

import (
	"os"
	"testing"

	"github.com/spexio/spex/spextest"
)

func TestMain(m *testing.M) {
	os.Exit(spextest.Run(m, spextest.Specs("../testdata"), spextest.Dir("spex")))
}

func Test(t *testing.T) {
	m, id := spextest.Manager(), spextest.ID(t, "1")
	if _, err := m.Init(t.Context(), "order", id); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Transition(t.Context(), id, "pay", "paid"); err != nil {
		t.Fatal(err)
	}
}
`,
	"testdata/order.yaml": orderSpec("pay"),
}

func orderSpec(action string) string {
	return "name: order\nmodel: learned\ntransitions:\n  - {from: new, action: " + action + ", to: paid}\n"
}

// newModule writes the files of a module that uses this one, and returns a function that writes
// more files to it.
func newModule(t *testing.T, files map[string]string) (dir string, put func(name, data string, age time.Duration)) {
	t.Helper()
	dir = t.TempDir()
	put = func(name, data string, age time.Duration) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
		// go test does not cache results that depend on files younger than two seconds.
		at := time.Now().Add(-age)
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
	}
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		data, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		put(name, strings.Replace(string(data), "module github.com/spexio/spex\n",
			"module example.test\n\nrequire github.com/spexio/spex v0.0.0\n\nreplace github.com/spexio/spex => "+root+"\n", 1), time.Hour)
	}
	for name, data := range files {
		put(name, data, time.Hour)
	}
	return dir, put
}

// goCommand returns the go command for a module of newModule.
func goCommand(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	// With other flags for the compiler than this test had, all dependencies would be compiled again.
	flags := "GOFLAGS=-mod=mod"
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if strings.HasPrefix(flag, "-gcflags=") || strings.HasPrefix(flag, "-tags=") || flag == "-trimpath" {
			flags += " " + flag
		}
	}
	cmd.Env = append(os.Environ(), flags, "GOWORK=off", "GOPROXY=off")
	return cmd
}

// go test repeats the cached result of a run until a specification or a model changes.
func TestResultsOfTheCache(t *testing.T) {
	long.OnlyOnce(t) // links three programs
	dir, put := newModule(t, module)
	goTest := func() (out string, ok bool) {
		t.Helper()
		// Neither the checks of vet nor debug information matter here, and both take long.
		data, err := goCommand(dir, "test", "-vet=off", "-ldflags=-w", "./a").CombinedOutput()
		return string(data), err == nil
	}
	const cached = "(cached)"
	if out, ok := goTest(); !ok || strings.Contains(out, cached) {
		t.Fatalf("the first run: %s", out)
	}
	if out, ok := goTest(); !ok || !strings.Contains(out, cached) {
		t.Fatalf("nothing has changed: %s", out)
	}
	if err := os.RemoveAll(filepath.Join(dir, "a", "spex")); err != nil {
		t.Fatal(err)
	}
	if out, ok := goTest(); !ok || strings.Contains(out, cached) {
		t.Errorf("the model is gone: %s", out)
	}
	if _, err := os.Stat(filepath.Join(dir, "a", "spex", "order.spex")); err != nil {
		t.Error(err)
	}
	put("testdata/order.yaml", orderSpec("refund"), time.Minute)
	if out, ok := goTest(); ok || !strings.Contains(out, "NOT EQUIVALENT") {
		t.Errorf("the specification is another: %s", out)
	}
}
