package memwatch

import (
	"runtime/debug"
	"testing"
)

func TestTheHeapGrowsIntoFreeMemory(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	t.Setenv("GOGC", "")
	p := newPacer()
	for _, c := range []struct {
		limit, live uint64
		want        int
	}{
		{16384 * mib, 20 * mib, 400},
		{16384 * mib, 256 * mib, 200},
		{16384 * mib, 260 * mib, 200}, // no change that matters
		{16384 * mib, 2000 * mib, 100},
		{1024 * mib, 48 * mib, 200},
		{256 * mib, 5 * mib, 100},
	} {
		p.follow(c.limit, c.live)
		if got := debug.SetGCPercent(p.percent); got != c.want {
			t.Errorf("%d of %d MiB are live: GOGC is %d, want %d", c.live/mib, c.limit/mib, got, c.want)
		}
	}
	t.Setenv("GOGC", "100")
	p = newPacer()
	if p.follow(16384*mib, mib); debug.SetGCPercent(100) != 100 {
		t.Error("the user's GOGC does not hold")
	}
}
