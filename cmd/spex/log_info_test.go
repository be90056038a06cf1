package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/logs"
)

const smallLog = "Case ID,Activity,Timestamp,Owner\n7,order,2026-03-02 09:05,Ann\n7,pay,2026-03-13 14:00,Bob\n8,order,2026-03-04 10:15,Ann\n"

func TestLogInfo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "orders.csv")
	if err := os.WriteFile(path, []byte(smallLog), 0o600); err != nil {
		t.Fatal(err)
	}
	sh := newShell(nil)
	out := strings.Join(strings.Fields(sh.mustRun(t, cli.ExitOK, "log", "info", path)), " ")
	for _, want := range []string{"instances 2", "steps in the log 3", "activities 2", "variants 2", "first step 2026-03-02 09:05", "last step 2026-03-13 14:00",
		"instance from Case ID", "activity from Activity", "time from Timestamp", "times are dates", "other columns Owner", "2 order 1 pay", "1 50.0% order > pay"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in %s", want, out)
		}
	}
	if notes := sh.stderr.String(); !strings.Contains(notes, `reading the instance from "Case ID"`) {
		t.Errorf("stderr %q", notes)
	}
	var info logs.LogInfoJSON
	out = sh.mustRun(t, cli.ExitOK, "log", "info", path, "--from", "2026-03-03", "-o", "json")
	if err := json.Unmarshal([]byte(out), &info); err != nil || info.Cases != 1 || info.Events != 1 {
		t.Errorf("%v: %+v", err, info)
	}
}

// All commands that read logs read standard input too.
func TestLogFromStandardInput(t *testing.T) {
	for _, args := range [][]string{{"log", "info", "-"}, {"spec", "discover", "-", "--name", "order"}} {
		var stdout, stderr strings.Builder
		a := &cli.App{Stdin: strings.NewReader(smallLog), Stdout: &stdout, Stderr: &stderr, Env: func(string) string { return "" }}
		if code := run(t.Context(), a, args); code != cli.ExitOK || !strings.Contains(stdout.String(), "pay") {
			t.Errorf("%v: status %d, %s%s", args, code, stdout.String(), stderr.String())
		}
	}
}

// The flags for exports of databases reach the reader, and the output accounts for each line.
func TestLogInfoOfAnExport(t *testing.T) {
	sh := newShell(nil)
	sh.stdin = "n\tshop\tno\twas\tis\tremark\n2\ta\t1\tnew\tpaid\t\"x\n1\ta\t1\t\\N\tnew\ty\\\nz\"\n3\ta\t\\N\t\tping\t\n4\ta\n5\tb\t1\t\tnew\t\tmore\n"
	args := []string{"log", "info", "-", "--case", "shop", "--case", "no", "--state", "is", "--from-state", "was", "--sequence", "n",
		"--where", "no!=", "--quotes", "none", "--escapes", "--skip-bad-lines"}
	out := strings.Join(strings.Fields(sh.mustRun(t, cli.ExitOK, args...)), " ")
	for _, want := range []string{"read 7 lines: 2 used, 1 of the header, 1 continuing a field, 1 left out by --where, 1 of totals or remarks, 1 unreadable",
		"instance from shop+no", "old state from was", "order from n", "100.0% new > paid"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in %s", want, out)
		}
	}
	var info logs.LogInfoJSON
	err := json.Unmarshal([]byte(sh.mustRun(t, cli.ExitOK, append(args, "-o", "json")...)), &info)
	if l := info.Lines; err != nil || l.Read != 7 || l.Used != 2 || len(l.Passed) != 5 || l.Passed[2] != (logs.LogPassedJSON{Reason: "where", Count: 1, Line: 5}) {
		t.Errorf("%v: %+v", err, l)
	}
	for _, wrong := range [][]string{{"--quotes", "single"}, {"--where", "!=x"}, {"--format", "yaml"}} {
		sh.mustRun(t, cli.ExitUsage, append([]string{"log", "info", "-"}, wrong...)...)
	}
}
