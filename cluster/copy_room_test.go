package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCopiesThatDoNotFitTogetherTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, copying := reservations{by: map[uint32]reservation{}}, map[uint32]bool{}
		want := func(when string, shard uint32, need, left uint64) {
			t.Helper()
			if got := r.ask(shard, need, 100, func(id uint32) bool { return copying[id] }); got != left {
				t.Fatalf("%s: shard %d has %d bytes, want %d", when, shard, got, left)
			}
		}
		want("the first", 1, 60, 100)
		want("the first again", 1, 60, 100)
		want("a large one", 2, 60, 40)
		want("a small one", 3, 30, 40)
		want("beside both", 2, 60, 10)
		copying[1] = true
		time.Sleep(time.Hour)
		want("while the first goes on", 2, 60, 40)
		copying[1] = false
		want("between its arrival and its loading", 2, 60, 40)
		time.Sleep(2 * reservationPatience)
		want("after it", 2, 60, 100)
	})
}
