package requests

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/testkit/long"
)

// idAt returns a UUIDv7 with a time and a number.
func idAt(ms int64, n uint64) string {
	var u uuid.UUID
	binary.BigEndian.PutUint64(u[:], uint64(ms)<<16|0x7000)
	binary.BigEndian.PutUint64(u[8:], 1<<63|n)
	return u.String()
}

// TestWindowIsFair: whatever the clocks of the clients, no request is applied twice. And a client whose clock is right
// is refused only if the window has forgotten a request that was applied after this one was sent.
func TestWindowIsFair(t *testing.T) {
	long.InGate(t)
	rapid.Check(t, func(rt *rapid.T) {
		var w Window
		now, next := int64(1e12), uint64(0)
		applied := map[string]bool{}
		var sent, at []int64 // of the requests that were applied
		var ids []string
		request := func(id string, ms int64) (done bool) {
			if _, found := w.Find(id); found || w.MayHaveForgotten(id, ms) {
				return false
			}
			if applied[id] {
				rt.Fatalf("%s of %d is applied again at %d; forgotten through %d, %d ahead", id, ms, now, w.EvictedThrough, len(w.Ahead()))
			}
			applied[id] = true
			ids, sent, at = append(ids, id), append(sent, ms), append(at, now)
			w.Add(Request{ID: id, At: now * int64(time.Millisecond), Index: next}, now*int64(time.Millisecond), time.Hour, true)
			return true
		}
		for range rapid.IntRange(1, 12).Draw(rt, "rounds") {
			skew := rapid.SampledFrom([]int64{0, 0, 3, 5000, 60_000, -200}).Draw(rt, "skew")
			pace := rapid.SampledFrom([]int64{0, 1, 40}).Draw(rt, "pace")
			for range rapid.SampledFrom([]int{1, 30, 700, 1500}).Draw(rt, "requests") {
				now += pace
				next++
				done := request(idAt(now+skew, next), now+skew)
				newest := int64(0) // when the newest forgotten request was applied
				if gone := len(at) - w.Len(); gone > 0 {
					newest = at[gone-1]
				}
				if skew == 0 && !done && now > newest && len(w.Ahead()) < MaxAhead {
					rt.Fatalf("a correct request of %d is refused; forgotten through %d", now, w.EvictedThrough)
				}
			}
			for range 20 { // late repetitions
				if i := rapid.IntRange(0, max(len(ids)-1, 0)).Draw(rt, "again"); len(ids) > 0 && request(ids[i], sent[i]) {
					rt.Fatalf("%s was applied again", ids[i])
				}
			}
			now += rapid.SampledFrom([]int64{0, 10, 30_000, 70_000}).Draw(rt, "pause")
			if !slices.IsSortedFunc(w.Ahead(), compareAhead) || len(w.Ahead()) > MaxAhead {
				rt.Fatalf("%d requests are ahead, or out of order", len(w.Ahead()))
			}
		}
	})
}
