package outbox

import (
	"testing"
	"time"
)

func second(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

func TestOnlyARelayThatGetsNothingDoneStalls(t *testing.T) {
	const never = -1
	for name, tt := range map[string]struct {
		seen func(second int64) sighting
		// begins is the second in which the stall begins.
		begins int
	}{
		"idle":                           {func(int64) sighting { return sighting{} }, never},
		"a backlog that is worked off":   {func(s int64) sighting { return sighting{first: 1 + s} }, never},
		"a page in ten seconds":          {func(s int64) sighting { return sighting{first: 1 + s/10} }, never},
		"rows wait for another outbox":   {func(s int64) sighting { return sighting{first: 7, pages: s / 2} }, never},
		"a short resumption":             {func(s int64) sighting { return sighting{first: 0, overtaken: s%20 < 10} }, never},
		"the first row stays":            {func(int64) sighting { return sighting{first: 7} }, 15},
		"a row comes after a while":      {func(s int64) sighting { return sighting{first: min(s/30, 1)} }, 45},
		"waiting rows are tried no more": {func(s int64) sighting { return sighting{first: 7, pages: min(s, 20)} }, 35},
		"a resumption without an end":    {func(int64) sighting { return sighting{overtaken: true} }, 15},
		"one resumption after another":   {func(s int64) sighting { return sighting{first: 7, overtaken: s%2 == 0} }, 15},
	} {
		t.Run(name, func(t *testing.T) {
			var s stall
			s.takeOver(noon)
			begins := never
			for n := range 120 {
				if s.look(second(n), tt.seen(int64(n))) {
					begins = n
				}
				if over := s.isTurnOver(second(n)); over != (begins != never) {
					t.Fatalf("in second %d, the turn is over: %t", n, over)
				}
			}
			if begins != tt.begins {
				t.Errorf("the stall begins in second %d, want %d", begins, tt.begins)
			}
		})
	}
}

func TestAStalledRelayGetsLongerTurnsUntilItDelivers(t *testing.T) {
	var s stall
	stuck := sighting{first: 7}
	now := 0
	for i, want := range []int{15, 30, 60} {
		now += 100 // another copy has the lease
		began := now
		s.takeOver(second(now))
		for s.look(second(now), stuck); !s.isTurnOver(second(now)); s.look(second(now), stuck) {
			if s.begun != (i > 0) {
				t.Fatalf("in turn %d, the relay counts as stalled: %t", i, s.begun)
			}
			now++
		}
		if now-began != want {
			t.Errorf("turn %d lasts %d s, want %d", i, now-began, want)
		}
	}
	s.takeOver(second(1000))
	s.look(second(1000), sighting{first: 8, overtaken: true})
	if s.begun || s.turn != stallAfter {
		t.Errorf("after the other copy has delivered the row, the stall is %+v", s)
	}
}
