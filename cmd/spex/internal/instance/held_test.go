package instance

import (
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/view"
)

// TestNoteOfHeldSteps: for steps that wait only for each other, the note names no missing request.
func TestNoteOfHeldSteps(t *testing.T) {
	since := view.JSONTime(time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC))
	for _, tt := range []struct {
		instance InstanceJSON
		want     string
	}{
		{InstanceJSON{Held: 2, HeldSince: since, WaitsFor: []string{"payment-9", "parcel-4"}}, "2 steps held since 2030-01-02 03:04:05Z for payment-9, parcel-4"},
		{InstanceJSON{Held: 2, HeldSince: since}, "2 steps held since 2030-01-02 03:04:05Z"},
	} {
		if got := instanceNote(tt.instance).Text; got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
