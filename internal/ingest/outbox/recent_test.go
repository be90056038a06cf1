package outbox

import (
	"testing"
	"time"
)

func TestTheRowsOfAnInstanceKeepTheirOrderWhateverTheClock(t *testing.T) {
	var recent recentInstances
	for _, tt := range []struct {
		what           string
		n              int64
		id             string
		created, order time.Duration
	}{
		{"the first row", 10, "a", 0, 0},
		{"a row with the same time", 11, "a", 0, 0},
		{"a clock that went back", 12, "a", -time.Minute, time.Microsecond},
		{"another instance", 13, "b", -time.Minute, -time.Minute},
		{"a repaired row", 5, "a", -time.Hour, -time.Hour},
		{"a row after a truncation", 1, "a", time.Hour, time.Hour},
		{"a clock that went back after that", 2, "a", time.Minute, time.Hour + time.Microsecond},
	} {
		page := []row{rowOf(tt.n, noon.Add(tt.created), `{"action": "pay", "id": "`+tt.id+`"}`)}
		recent.note(page, 1, 0)
		if got := page[0].order.Sub(noon); got != tt.order {
			t.Errorf("%s is at %v, want %v", tt.what, got, tt.order)
		}
	}
}

func TestRowsOnTheirWayAreCountedUntilTheyAreRemoved(t *testing.T) {
	var recent recentInstances
	w := rowOf(1, noon, `{"id": "a", "action": "pay"}`)
	got := [...]int{recent.note([]row{w, w}, 1, 0), recent.note([]row{w}, 2, 0), recent.note([]row{w}, 3, 2)}
	if got != [...]int{2, 3, 1} {
		t.Errorf("the counts are %v", got)
	}
}
