package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestRecoverAndTheManualAgreeOnWhichNodesToStart(t *testing.T) {
	var printed strings.Builder
	drawRecovery(&printed, cli.Painter{}, RecoverJSON{NodeID: "a", Done: true, Groups: []recoverGroupJSON{{ID: 1}}})
	manual, err := os.ReadFile("../../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	const advice = "start all remaining nodes. Never start the lost nodes with their old data again."
	for name, text := range map[string]string{"the command": printed.String(), "runbook.md": string(manual)} {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), advice) {
			t.Errorf("%s does not say %q", name, advice)
		}
	}
}
