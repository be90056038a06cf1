package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// The catalog gets what shards have learned only after a while.
func TestDeleteCountsWhatWasJustLearned(t *testing.T) {
	sh := newShell(startServer(t))
	for _, tc := range []struct{ fields, says string }{
		{"on_missing_model: reject", "goes with its 2 transitions."},
		{"model: learned", "goes with its learning model of 1 transition."},
	} {
		sh.stdin = "name: lamp\ntransitions: [[dark, light, lit], [lit, dim, dark]]\n" + tc.fields
		sh.mustRun(t, cli.ExitOK, "spec", "apply", "-")
		sh.run(t, "instance", "init", "lamp", "l-1") // refused without a model
		sh.mustRun(t, cli.ExitOK, "spec", "delete", "lamp", "--yes")
		if got := sh.stderr.String(); !strings.Contains(got, tc.says) {
			t.Errorf("with %s: %s", tc.fields, got)
		}
	}
}
