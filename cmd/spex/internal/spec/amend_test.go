package spec

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/view"
)

func TestManyImpliedStaysHideNoChangeOfState(t *testing.T) {
	var implied []view.TransitionJSON
	for _, action := range strings.Fields("note tag pin star flag") {
		implied = append(implied, view.TransitionJSON{From: "archived", Action: action, To: "archived"})
	}
	implied = append(implied, view.TransitionJSON{From: "archived", Action: "cancel", To: "cancelled"})
	var b strings.Builder
	drawEffects(&b, implied, nil)
	got := b.String()
	if strings.Count(got, "\n") != 5 || !strings.Contains(got, "archived --[cancel]-> cancelled") || !strings.Contains(got, "+ 2 more") {
		t.Error(got)
	}
}
