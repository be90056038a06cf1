package main

import (
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

const lampWithoutModel = "name: lamp\ntransitions: [[dark, light, lit], [lit, dim, dark]]\n"

func TestAFileWithoutModelIsItsOwnModel(t *testing.T) {
	s := presentSession(t)
	s.write("lamp.yaml", lampWithoutModel)
	s.says("spec lint lamp.yaml", cli.ExitOK, "lamp.yaml: ok")
	s.says("spec apply lamp.yaml", cli.ExitOK, "version 1 applied: every step is checked", "!learned", "!warning")
	s.says("instance init lamp l", cli.ExitOK)
	s.says("instance transition l light", cli.ExitOK)
	s.says("instance transition l dim broken", cli.ExitNo, "forbidden")

	s.write("lamp.yaml", lampWithoutModel+"model: specification\n")
	s.says("spec apply lamp.yaml", cli.ExitOK, "version 1 unchanged")

	s.write("lamp.yaml", lampWithoutModel+"timeouts: {glowing: 1h}\n")
	s.says("spec apply lamp.yaml", cli.ExitFailed, "lamp.yaml:3:", "model: learned")
}

func TestALearnedSpecificationStaysLearned(t *testing.T) {
	s := presentSession(t)
	s.write("learned.yaml", lampWithoutModel+"model: learned\n")
	s.write("lamp.yaml", lampWithoutModel)
	s.says("spec apply learned.yaml", cli.ExitOK, "version 1 applied, model learning", "!stays learned")
	s.says("spec apply lamp.yaml", cli.ExitOK, "version 1 unchanged, model learning", "lamp stays learned: add 'model: specification'")
	s.says("instance init lamp l", cli.ExitOK)
	s.says("instance transition l light glowing", cli.ExitOK)
	s.says("spec apply --dry-run lamp.yaml -o json", cli.ExitOK, `"learned": true`)
	s.says("spec apply --rollout lamp.yaml", cli.ExitOK, "!version 2")
	s.says("spec amend lamp.yaml -o json", cli.ExitOK, `"differed": false`)

	s.write("copy.yaml", s.sh.mustRun(t, cli.ExitOK, "spec", "get", "lamp"))
	s.says("spec apply copy.yaml --namespace other", cli.ExitOK, "version 1 applied, model learning")

	s.write("lamp.yaml", lampWithoutModel+"model: specification\n")
	s.says("spec apply --dry-run lamp.yaml", cli.ExitNo, "forbidden")
	s.says("spec apply lamp.yaml", cli.ExitOK, "version 2 applied: every step is checked")
}
