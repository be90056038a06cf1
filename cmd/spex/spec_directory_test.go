package main

import (
	"os"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestApplyTakesADirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(startServer(t))}
	if err := os.MkdirAll("specs/..data", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{"README.md", "lamp.trace", ".lamp.yaml", "..data/lamp.yaml"} {
		s.write("specs/"+other, "no specification")
	}
	s.says("spec apply specs", cli.ExitFailed, "the directory specs has no file that ends in .yaml")

	s.write("specs/door.yaml", "name: door\nmodel: specification\ntransitions: [[shut, open, ajar]]")
	s.write("specs/lamp.YML", "name: [")
	s.says("spec apply specs", cli.ExitFailed, "lamp.YML", "!door version")

	s.write("specs/lamp.YML", "name: lamp\nmodel: specification\ntransitions: [[dark, light, lit]]")
	s.says("spec apply specs", cli.ExitOK, "door version 1 applied", "lamp version 1 applied")
}
