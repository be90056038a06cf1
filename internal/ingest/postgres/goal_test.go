package postgres

import (
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// timekeeper notes the second that a source has reached.
type timekeeper struct {
	source.Sink
	second int64
}

func (k *timekeeper) Reached(at time.Time, _ bool) { k.second = at.Unix() }

// A busy database never lets the lag fall to nothing.
func TestTheWatermarkFollowsTheSlot(t *testing.T) {
	var g goal
	var k timekeeper
	for i, c := range []struct{ confirmed, lag, want int64 }{{100, 50, 0}, {120, 80, 0}, {150, 90, 1}, {200, 90, 1}, {260, 40, 3}, {300, 0, 6}} {
		if g.chase(&k, slot{Confirmed: c.confirmed, Lag: c.lag}, time.Unix(int64(i+1), 0)); k.second != c.want {
			t.Errorf("at second %d it has reached %d, want %d", i+1, k.second, c.want)
		}
	}
}
