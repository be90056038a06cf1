package api

import (
	"slices"
	"testing"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestTheFinishedStatesOfAReadingHaveLimits(t *testing.T) {
	isValid := func(state string, n int) bool {
		reading := &typesv1.Reading{Deletion: true, FinishedIn: slices.Repeat([]string{state}, n)}
		return CheckTransition(&spexv1.TransitionRequest{Id: "a", Forget: true, Reading: reading}, uuids) == nil
	}
	most, more, empty := isValid("done", protocol.MaxFinishedIn), isValid("done", protocol.MaxFinishedIn+1), isValid("", 1)
	if !most || more || empty {
		t.Errorf("valid: the most %t, more %t, an empty state %t", most, more, empty)
	}
}
