package spextest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// shop is a module whose tests run in parallel, use names again, and follow the environment
// variable SHOP.
var shop = map[string]string{
	"shop_test.go": `package shop

import (
	"os"
	"testing"

	"github.com/spexio/spex/spextest"
)

func TestMain(m *testing.M) {
	os.Exit(spextest.Run(m, spextest.Specs("order.yaml"), spextest.Dir("models")))
}

// order is a helper that does not know the other orders of a test.
func order(t *testing.T, action, state string) {
	t.Helper()
	id := spextest.ID(t, "order")
	if _, err := spextest.Manager().Init(t.Context(), "order", id); err != nil {
		t.Fatal(err)
	}
	if _, err := spextest.Manager().Transition(t.Context(), id, action, state); err != nil {
		t.Fatal(err)
	}
}

func TestOrder(t *testing.T) {
	t.Parallel()
	order(t, "pay", "paid")
	order(t, "pay", "paid")
	for range 2 {
		t.Run("sub", func(t *testing.T) {
			t.Parallel()
			order(t, "pay", "paid")
		})
	}
}

func TestOther(t *testing.T) {
	t.Parallel()
	order(t, "pay", "paid")
	switch os.Getenv("SHOP") {
	case "steals":
		order(t, "steal", "gone")
	case "fails":
		t.Fatal("as asked")
	case "panics":
		panic("as asked")
	}
}

func TestOneInstance(t *testing.T) {
	if os.Getenv("SHOP") != "asks twice" {
		return
	}
	if _, err := spextest.Manager().Init(t.Context(), "order", spextest.ID(t, "order")); err != nil {
		t.Fatal(err)
	}
	if _, err := spextest.Manager().Transition(t.Context(), spextest.ID(t, "order"), "pay", "paid"); err != nil {
		t.Fatal(err)
	}
}
`,
	"order.yaml": "name: order\nmodel: learned\ntransitions:\n  - {from: new, action: pay, to: paid}\n",
}

// This test covers the flags of go test, and the ways in which a run ends, with real tests.
func TestFlags(t *testing.T) {
	long.OnlyOnce(t) // links a program
	dir, _ := newModule(t, shop)
	if out, err := goCommand(dir, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", "shop.test", ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	model := filepath.Join(dir, "models", "order.spex")
	const (
		good   = "Specification: order\nLearning mode: false\n\nnil --[__initialisation__]-> new\nnew --[pay]-> paid\n"
		stolen = good + "new --[steal]-> gone\n"
	)
	for _, s := range []struct {
		does  string // what SHOP says
		flags string
		code  int
		says  string
		seen  string
	}{
		{flags: "-test.count=2 -test.cpu=1,2 -test.shuffle=on", says: "order: equivalent, 2 transitions"},
		{does: "steals", flags: "-test.count=2", code: 1, says: model + ".seen\n", seen: stolen},
		{does: "panics", code: 2, says: "panic: as asked", seen: stolen}, // the process is gone before anything is written
		{does: "fails", flags: "-test.failfast -test.count=3", code: 1, says: model + ".seen\n", seen: good},
		{does: "asks twice", code: 1, says: "call it once for each instance", seen: good},
		{does: "steals", flags: "-test.run=TestOrder/sub -test.parallel=1", says: "only a part of the tests ran"},
		{does: "steals", flags: "-test.run=TestOther", code: 1, says: `"TestOther/order#2" in TestOther`},
	} {
		cmd := exec.Command(filepath.Join(dir, "shop.test"), strings.Fields(s.flags)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "SHOP="+s.does)
		out, _ := cmd.CombinedOutput() // the exit status has more information
		if code := cmd.ProcessState.ExitCode(); code != s.code || !strings.Contains(string(out), s.says) {
			t.Errorf("%q %s: exit status %d, want %d and %q\n%s", s.does, s.flags, code, s.code, s.says, out)
		}
		if got := content(t, model); got != good {
			t.Errorf("%q %s: the model is\n%s", s.does, s.flags, got)
		}
		if got := content(t, model+".seen"); got != s.seen {
			t.Errorf("%q %s: beside the model is\n%s", s.does, s.flags, got)
		}
	}
}
