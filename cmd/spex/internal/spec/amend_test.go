package spec

import (
	"os"
	"path/filepath"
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

func TestOfTwoAmendmentsAtOnceOnlyOneIsWritten(t *testing.T) {
	file := filepath.Join(t.TempDir(), "order.yaml")
	for range 50 {
		if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
		results := make(chan error)
		for _, text := range []string{"one", "other"} {
			go func() { results <- replaceFile(file, []byte("old"), []byte(text)) }()
		}
		if first, second := <-results, <-results; (first == nil) == (second == nil) {
			t.Fatalf("they end with %v and %v", first, second)
		}
	}
}
