package spec

import (
	"slices"
	"testing"
)

func TestExactTimesAreADifference(t *testing.T) {
	approximate, exact := DescribeChecks(&Specification{}), DescribeChecks(&Specification{ExactTimes: true})
	if got := Differences(approximate, exact); !slices.Equal(got, []string{"+ event_times: exact"}) {
		t.Errorf("adding the line gives %q", got)
	}
	if got := Differences(exact, approximate); !slices.Equal(got, []string{"- event_times: exact"}) {
		t.Errorf("removing the line gives %q", got)
	}
}
