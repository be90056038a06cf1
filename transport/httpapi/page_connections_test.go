package httpapi

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestPageHasTimeoutsAndHeaders(t *testing.T) {
	page, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.ToLower(strings.Join(strings.Fields(string(page)), " "))
	for _, want := range []string{
		fmt.Sprintf("keeps idle connections for %g s", idleTimeout.Seconds()),
		fmt.Sprintf("must arrive within %g s", headerTimeout.Seconds()),
		"| `" + strings.Join(passedOn, "`, `") + "` |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("docs/api.md lacks %q", want)
		}
	}
}
