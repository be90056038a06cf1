package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
)

// changedLog writes one case c-1 with the given activities, one each minute.
func changedLog(t *testing.T, activities ...string) string {
	t.Helper()
	rows := "case,activity,at\n"
	for i, a := range activities {
		rows += "c-1," + a + ",2026-01-01T00:0" + string(rune('0'+i)) + ":00Z\n"
	}
	path := filepath.Join(t.TempDir(), "log.csv")
	if err := os.WriteFile(path, []byte(rows), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A log that grew in the middle cannot continue the instance of the earlier replay. The message names the
// event, and both ways out work.
func TestReplayOfAChangedLog(t *testing.T) {
	_, yaml := writeLog(t, 1, 3)
	s := startServer(t)
	sh := newShell(s)
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	sh.mustRun(t, cli.ExitNo, replayArgs(changedLog(t, "a0", "a2"))...)
	grown := changedLog(t, "a0", "a1", "a2")

	r := parseReplay(t, sh.mustRun(t, cli.ExitFailed, replayArgs(grown)...))
	if r.OK != 1 || r.Errors != 2 {
		t.Errorf("summary %+v", r)
	}
	want := `instance "c-1" was replayed before with another step 3 (line 3): the log has "a1", the instance "a2"; ` +
		`use --prefix to replay the log as new instances, or delete this one with 'spex instance delete c-1'`
	if !strings.Contains(sh.stderr.String(), want) {
		t.Errorf("stderr lacks %q:\n%s", want, sh.stderr.String())
	}

	user := session{t, sh}
	user.says("deviations --summary -o json --fail-on-deviation", cli.ExitNo, "steps refused")
	user.says("deviations mark fixed "+strings.Join(failingIDs(decodeOutput[view.VerdictJSON](user)), " "), cli.ExitOK)
	if r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(grown, "--prefix", "new/")...)); r.OK != 3 {
		t.Errorf("with a prefix: %+v", r)
	}
	sh.mustRun(t, cli.ExitOK, "instance", "delete", "c-1")
	for run := range 2 {
		if r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(grown)...)); r.OK != 3 || r.Events != 3 {
			t.Errorf("run %d after the deletion: %+v", run, r)
		}
	}
	if steps := historyOf(t, s, "c-1"); len(steps) != 4 {
		t.Errorf("the instance has %d steps, want 4", len(steps))
	}
}

// The message also names another state, and another way to replay.
func TestReplayNamesAnotherState(t *testing.T) {
	_, yaml := writeLog(t, 1, 3)
	sh := newShell(startServer(t))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	log := changedLog(t, "a0", "a1")
	sh.mustRun(t, cli.ExitOK, replayArgs(log)...)
	for flags, want := range map[string]string{
		"--state=at":     `another step 2 (line 2): "a0" leads to "2026-01-01T00:00:00Z" in the log, and to "a0" in the instance`,
		"--actions-only": `another step 2 (line 2): "a0" is the same, but --state or --actions-only was not`,
	} {
		sh.mustRun(t, cli.ExitFailed, replayArgs(log, flags)...)
		if !strings.Contains(sh.stderr.String(), want) {
			t.Errorf("%s: stderr lacks %q:\n%s", flags, want, sh.stderr.String())
		}
	}
}
