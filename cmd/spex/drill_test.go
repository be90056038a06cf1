package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestDrillUsage(t *testing.T) {
	fake := startFake(t)
	sh := newShell(fake)
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"drill --ask --dev":                                  "use one",
		"drill --faults trip":                                "there is no fault",
		"drill --count 3":                                    "--count has no effect without faults",
		"drill --dev=2":                                      "use 3 to 9",
		"drill --dev --faults isolate":                       "--dev cannot isolate",
		"drill --dev --fail-on-deviation":                    "the cluster of --dev has none",
		"drill --dev --fail-on-unchecked":                    "the cluster of --dev has none",
		"drill --dev --expire-deadlines":                     "the cluster of --dev has none",
		"drill --expire-deadlines --fail-on-deviation=false": "has no effect",
		"drill --dev --split-to 8":                           "begins with 8 shards",
		"drill --split-to 1025":                              "use at most 1024",
		"drill --groups 0":                                   "--groups 0",
		"drill --no-load":                                    "name each with --agent",
		"drill --no-load --agent a=b --keep":                 "--keep needs the drill's own clients",
		"drill --no-load --agent a=b --faults=":              "--faults is empty",
		"drill --hold -1s":                                   "must not be negative",
		"drill agent":                                        "the token has 0 characters",
		"drill agent --token-file " + file:                   "the token has 5 characters",
		"drill agent sleep":                                  "after --",
	} {
		if status := sh.run(t, strings.Fields(args)...); status != cli.ExitUsage || !strings.Contains(sh.stderr.String(), want) {
			t.Errorf("%s: status %d, %q; want %q", args, status, sh.stderr.String(), want)
		}
	}
}

// TestDrillFilesFirst: the command fails before it breaks anything if it cannot write a file.
func TestDrillFilesFirst(t *testing.T) {
	sh := newShell(startFake(t))
	for _, flag := range []string{"--html", "--history"} {
		file := filepath.Join(t.TempDir(), "missing", "file")
		if status := sh.run(t, "drill", "--duration", "1s", flag, file); status != cli.ExitFailed || !strings.Contains(sh.stderr.String(), file) {
			t.Errorf("%s: status %d, %q", flag, status, sh.stderr.String())
		}
	}
}
