package transport

import (
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A call beyond the limit is refused at once, with a reason that clients retry, until another ends.
func TestPlaces(t *testing.T) {
	var p places
	for range 2 {
		if err := p.enter(2, "calls"); err != nil {
			t.Fatal(err)
		}
	}
	if d := detailFor(p.enter(2, "calls")); d.GetReason() != typesv1.Reason_REASON_QUEUE_FULL || !d.GetNotApplied() {
		t.Errorf("the third call got %v", d)
	}
	p.leave()
	if err := p.enter(2, "calls"); err != nil {
		t.Errorf("after a call has ended: %v", err)
	}
}
