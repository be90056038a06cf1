package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// docs/cli has the current help texts of the commands.
func TestReferenceIsUpToDate(t *testing.T) {
	const dir = "../../docs/cli"
	pages, err := referencePages()
	if err != nil {
		t.Fatal(err)
	}
	for name, page := range pages {
		have, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Errorf("%v: run go run ./cmd/spex docs docs/cli", err)
			continue
		}
		if !bytes.Equal(have, page) {
			t.Errorf("docs/cli/%s is old: run go run ./cmd/spex docs docs/cli\n%s", name, firstDifference(string(have), string(page)))
		}
	}
	have, err := filepath.Glob(filepath.Join(dir, "spex*.md"))
	if err != nil {
		t.Fatal(err)
	}
	if len(have) != len(pages) {
		t.Errorf("docs/cli has %d pages, the commands %d: run go run ./cmd/spex docs docs/cli", len(have), len(pages))
	}
}

func TestDocsCommand(t *testing.T) {
	dir := t.TempDir()
	gone := filepath.Join(dir, "spex_gone.md")
	if err := os.WriteFile(gone, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(dir, "README.md")
	if err := os.WriteFile(other, []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	sh := newShell(nil)
	sh.mustRun(t, cli.ExitOK, "docs", dir)
	if _, err := os.Stat(gone); err == nil {
		t.Error("the page of a command that is gone is left")
	}
	if _, err := os.Stat(other); err != nil {
		t.Error(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "spex_spec_apply.md"))
	if err != nil || !bytes.Contains(page, []byte("spex spec apply FILE...")) {
		t.Errorf("page %q, %v", page, err)
	}
}
