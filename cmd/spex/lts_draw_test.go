package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestLTSDraw(t *testing.T) {
	dir := t.TempDir()
	in := filepath.Join(dir, "order.aut")
	if err := os.WriteFile(in, []byte("des (0,2,3)\n(0,\"pay\",1)\n(1,\"ship\",2)\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"lts", "draw", in}, {"lts", "draw", in, "--out", filepath.Join(dir, "order.svg")}} {
		got := newShell(nil).mustRun(t, cli.ExitOK, args...)
		if len(args) > 3 {
			data, err := os.ReadFile(args[4])
			if err != nil {
				t.Fatal(err)
			}
			got = string(data)
		}
		if !strings.HasPrefix(got, "<svg ") || !strings.Contains(got, ">ship</text>") {
			t.Errorf("%q writes %q", args, got)
		}
	}
}
