package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// A file for mCRL2 has its internal action, no escapes, and the names that the formula has.
func TestFilesForMCRL2(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	left := write("a.aut", "des (0,3,3)\n(0,\"pay now\",1)\n(1,i,2)\n(2,\"say \\\"hi\\\"\",0)\n")
	right := write("b.aut", "des (0,2,3)\n(0,\"pay now\",1)\n(1,i,2)\n")
	sh := newShell(nil)
	sh.mustRun(t, cli.ExitFailed, "lts", "convert", left, "-", "--tau-out", "tau")
	if got := sh.stderr.String(); !strings.Contains(got, "--identifiers") {
		t.Errorf("stderr %q", got)
	}
	got := sh.mustRun(t, cli.ExitOK, "lts", "convert", left, "-", "--tau-out", "tau", "--identifiers")
	if want := "des (0,3,3)\n(0,\"pay_now'\",1)\n(1,\"tau\",2)\n(2,\"say_'22'hi'22'\",0)\n"; got != want {
		t.Errorf("got\n%s", got)
	}
	got = sh.mustRun(t, cli.ExitNo, "diff", left, right, "--formula", "mcf")
	for _, want := range []string{"% act pay_now', say_'22'hi'22';", "<pay_now'>"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in\n%s", want, got)
		}
	}
}
