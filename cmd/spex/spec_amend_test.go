package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestADeviationLeadsToAllAcceptancesInTheFile(t *testing.T) {
	long.InGate(t)
	sh, dir := newShell(startServer(t)), t.TempDir()
	file, link := filepath.Join(dir, "door.yaml"), filepath.Join(dir, "link.yaml")
	if err := os.WriteFile(file, []byte("name: door\nmodel: specification\ntransitions:\n  - [shut, open, wide]\n"), 0o440); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Skip("NOT TESTED: this system makes no symbolic links:", err)
	}
	sh.mustRun(t, cli.ExitOK, "spec", "apply", file)
	sh.mustRun(t, cli.ExitOK, "instance", "init", "door", "d")
	sh.run(t, "instance", "transition", "d", "kick", "wide")
	sh.mustRun(t, cli.ExitOK, "model", "accept", "door", "shut --[kick]-> wide", "--force", "--owner", "me", "--reason", "fine")
	for batch := range 5 { // with the first one, more than a page
		args := []string{"model", "accept", "door", "--force", "--owner", "me", "--reason", "fine"}
		for i := range 100 {
			args = append(args, fmt.Sprintf("shut --[push%d]-> wide", 100*batch+i))
		}
		sh.mustRun(t, cli.ExitOK, args...)
	}
	if sh.run(t, "spec", "amend", link) == cli.ExitOK || !strings.Contains(sh.stderr.String(), "read-only") {
		t.Errorf("a read-only file: %s", &sh.stderr)
	}
	if err := os.Chmod(file, 0o640); err != nil {
		t.Fatal(err)
	}
	before, _ := os.Stat(file)
	sh.mustRun(t, cli.ExitOK, "spec", "amend", link)
	if after, err := os.Stat(file); err != nil || after.Mode() != before.Mode() {
		t.Errorf("the file has lost its mode: %v", err)
	}
	if got := sh.mustRun(t, cli.ExitOK, "spec", "apply", file); !strings.Contains(got, "501 transitions added, 0 removed") {
		t.Errorf("%.300s", got)
	}
}

func TestALogDoesNotPassARuleThatNeverApplied(t *testing.T) {
	t.Chdir(t.TempDir())
	const document = "name: door\nmodel: specification\ntransitions: [[shut, open, wide]]\nrules: [{name: r, action: open, when: count.open == %d, require: state == 'wide'}]\n"
	for count, never := range []bool{false, true} {
		for name, text := range map[string]string{"door.yaml": fmt.Sprintf(document, count), "log.csv": "id,action\n1,open\n"} {
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got := newShell(nil).mustRun(t, cli.ExitOK, "log", "check", "log.csv", "door.yaml", "--case", "id", "--actions-only")
		if strings.Contains(got, "1 rule never ran") != never {
			t.Errorf("when count.open == %d:\n%s", count, got)
		}
	}
}
