package specdiff

import (
	"slices"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

func TestExactTimesAreADifference(t *testing.T) {
	approximate, exact := Checks(&spec.Specification{}), Checks(&spec.Specification{ExactTimes: true})
	if got := Lines(approximate, exact); !slices.Equal(got, []string{"+ event_times: exact"}) {
		t.Errorf("adding the line gives %q", got)
	}
	if got := Lines(exact, approximate); !slices.Equal(got, []string{"- event_times: exact"}) {
		t.Errorf("removing the line gives %q", got)
	}
}
