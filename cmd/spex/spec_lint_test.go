package main

import (
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestStrictLintNotesARuleThatNeverFails(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	const lamp = "name: lamp\nmodel: specification\ntransitions: [[dark, light, lit]]\n"
	s.write("always.yaml", lamp+"rules: [{name: any, action: light, require: count.light >= 0}]")
	s.write("never.yaml", lamp+"rules: [{name: second, action: light, require: count.light == 1}]")
	s.write("literal.yaml", lamp+"rules: [{name: literal, action: light, require: 1 < 2}]")
	s.says("spec lint --strict always.yaml", cli.ExitOK, "note: no step can break")
	s.says("spec lint --strict never.yaml", cli.ExitNo, "1 warning")
	s.says("spec lint --strict literal.yaml", cli.ExitNo, "1 warning")
}
