package lanes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestAProgramIsLinkedAgainOnlyIfItHasChanged(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../../.ci/link")
	if err != nil {
		t.Fatal(err)
	}
	source, links := t.TempDir(), t.TempDir()
	// build builds a program that prints a word, runs it, and returns the kept programs.
	build := func(word string) (kept []os.FileInfo) {
		t.Helper()
		text := fmt.Appendf(nil, "package main\nfunc main() { print(%q) }\n", word)
		if err := os.WriteFile(filepath.Join(source, "main.go"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		program := filepath.Join(t.TempDir(), "program")
		toolexec := fmt.Sprintf("-toolexec='%s' '%s'", script, links)
		if out, err := exec.Command("go", "build", "-C", source, toolexec, "-o", program, "main.go").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if out, err := exec.Command(program).CombinedOutput(); err != nil || string(out) != word {
			t.Fatalf("the program prints %q, want %q: %v", out, word, err)
		}
		paths, _ := filepath.Glob(filepath.Join(links, "*")) // the pattern is valid
		for _, path := range paths {
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			kept = append(kept, info)
		}
		return kept
	}
	first := build("one")
	again := build("one")
	if len(first) != 1 || len(again) != 1 {
		t.Fatalf("one program is kept %d times, and then %d times", len(first), len(again))
	}
	if !os.SameFile(first[0], again[0]) {
		t.Error("an unchanged program was linked again")
	}
	if kept := build("two"); len(kept) != 2 {
		t.Errorf("%d programs are kept, want 2", len(kept))
	}
}
