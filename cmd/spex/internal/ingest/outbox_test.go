package ingest

import (
	"strings"
	"testing"
)

func TestRefusedRowsAreHarmlessOnATerminal(t *testing.T) {
	const text = "a\x1b[31m\nFORGED"
	var out strings.Builder
	outboxRefusedJSON{Rows: []outboxRowJSON{{N: 7, Step: text, Reason: text}}, Total: 1}.draw(&out, "spex_outbox")
	got := out.String()
	if strings.Count(got, "FORGED") != 2 || strings.Contains(got, "\x1b") || strings.Contains(got, "\nFORGED") {
		t.Errorf("the list is %q", got)
	}
}
