package instance

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestNoteOfHeldSteps: for steps that wait only for each other, the note names no missing request.
func TestNoteOfHeldSteps(t *testing.T) {
	since := timestamppb.New(time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC))
	for _, tt := range []struct {
		instance *spexv1.Instance
		want     string
	}{
		{&spexv1.Instance{Held: 2, HeldSince: since, WaitsFor: []string{"payment-9", "parcel-4"}}, "2 steps held since 2030-01-02 03:04:05Z for payment-9, parcel-4"},
		{&spexv1.Instance{Held: 2, HeldSince: since}, "2 steps held since 2030-01-02 03:04:05Z"},
	} {
		tt.instance.NotChecked = &spexv1.NotChecked{Reasons: []*spexv1.Doubt{{Kind: doubtHeld, Label: "2 steps held"}}}
		if got := instanceNote(InstanceToJSON(tt.instance)).Text; got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
