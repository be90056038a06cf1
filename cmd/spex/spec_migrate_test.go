package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestApplySaysWhatANewRetentionNeeds(t *testing.T) {
	const parcel = "name: parcel\nmodel: specification\ntransitions: [[sent, deliver, delivered]]\n"
	const pruned, advice = parcel + "prune_timeout: 30d\nprunable_states: terminal\n", "does not reach 1 instance of other versions: 'spex spec apply --yes'"
	sh := newShell(startServer(t))
	apply := func(document string) string {
		sh.stdin = document
		return sh.mustRun(t, cli.ExitOK, "spec", "apply", "--migrate=false", "-")
	}
	apply(parcel)
	sh.mustRun(t, cli.ExitOK, "instance", "init", "parcel", "p-1")
	sh.mustRun(t, cli.ExitOK, "instance", "transition", "p-1", "deliver")
	if got := apply(parcel + "history_limit: 5\n"); strings.Contains(got, "retention") {
		t.Errorf("with the same retention:\n%s", got)
	}
	if got := apply(pruned); !strings.Contains(got, advice) || !strings.Contains(got, "+ prune_timeout: 30d in terminal states") {
		t.Errorf("with a new retention:\n%s", got)
	}
	if got := apply(pruned); !strings.Contains(got, advice) {
		t.Errorf("with the same file again:\n%s", got)
	}
	sh.mustRun(t, cli.ExitOK, "spec", "migrate", "parcel")
	if got := apply(pruned); strings.Contains(got, "retention") {
		t.Errorf("after the migration:\n%s", got)
	}
	if got := sh.mustRun(t, cli.ExitOK, "instance", "count", "--where", `meta.to == "Bonn"`, "-o", "json"); !strings.Contains(got, `"unevaluated": 1`) {
		t.Errorf("a count by metadata that the instance lacks:\n%s", got)
	}
}
