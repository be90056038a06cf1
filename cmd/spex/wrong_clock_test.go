package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// The clock of the machine that runs the commands is ten years ahead of the cluster's.
func TestAWrongClockOfTheCallerPassesNoGateAndDeletesNothing(t *testing.T) {
	s := serverWithOrders(t)
	env := newShell(s).env
	ahead := func(want int, args ...string) string {
		t.Helper()
		var out bytes.Buffer
		a := &cli.App{
			Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Env: func(key string) string { return env[key] },
			Now: func() time.Time { return serverEpoch.AddDate(10, 0, 0) },
		}
		if status := run(t.Context(), a, args); status != want {
			t.Fatalf("%q ends with %d, want %d:\n%s", args, status, want, &out)
		}
		return out.String()
	}
	ahead(cli.ExitOK, "instance", "init", "order", "o")
	ahead(cli.ExitNo, "instance", "transition", "o", "refund", "refunded")

	list := ahead(cli.ExitNo, "deviations", "--since", "1h", "--fail-on-deviation", "-o", "json")
	id := regexp.MustCompile(`"id": ?"(\w+)"`).FindStringSubmatch(list)
	if id == nil {
		t.Fatalf("--since 1h hides a deviation of this minute:\n%s", list)
	}
	tomorrow := serverEpoch.AddDate(0, 0, 1).Format(time.DateOnly)
	for _, args := range [][]string{
		{"deviations", "mark", "known", id[1], "--owner", "ann", "--note", "a day", "--until", "24h"},
		{"model", "accept", "order", "new --[refund]-> refunded", "--owner", "ann", "--reason", "a day", "--force", "--expires", "24h"},
	} {
		if out := ahead(cli.ExitOK, append(args, "-o", "json")...); !strings.Contains(out, tomorrow) {
			t.Errorf("%q does not end on %s:\n%s", args, tomorrow, out)
		}
	}

	// Another machine has just begun a backup.
	dir := t.TempDir()
	running := filepath.Join(dir, serverEpoch.Format("20060102T150405.000000Z"), "shard-0001.snapshot.partial")
	if err := os.MkdirAll(filepath.Dir(running), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(running, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ahead(cli.ExitOK, "backup", "create", dir, "--keep", "1")
	if _, err := os.Stat(running); err != nil {
		t.Errorf("--keep has removed a backup that is under way: %v", err)
	}
}
