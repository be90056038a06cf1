package tally

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// TestCountsAreBounded: neither many transitions nor many minutes take more room than
// the limits say, and the counts stay right.
func TestCountsAreBounded(t *testing.T) {
	c, order := Counts{}, Spec{"default", "order"}
	many := make([]model.Transition, maxTransitions+1)
	for i := range many {
		many[i] = model.Transition{From: fmt.Sprint("s", i), Action: "a", To: "t"}
	}
	const minutes = 40
	var now int64
	for minute := range minutes {
		now = time.Date(2026, 1, 1, 0, minute, 0, 0, time.UTC).UnixNano()
		for _, tr := range many {
			c.Add(order, 1, tr, now)
		}
	}
	list := c.List(order, 1, true, now)
	kept := 0
	for _, one := range list {
		kept += (len(one.GetMinutes()) + len(one.GetHours())) / 2
		if one.GetCount() != minutes {
			t.Fatalf("%v", one)
		}
	}
	if len(list) != maxTransitions || kept > maxFrequencies+2*maxTransitions || kept < maxFrequencies {
		t.Errorf("%d transitions with %d minutes and hours", len(list), kept)
	}
	if !slices.ContainsFunc(list, func(one *statev1.Tally) bool { return one.GetIncomplete() }) {
		t.Error("no transition is marked as incomplete")
	}
}
