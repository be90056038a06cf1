package requests

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestWindowFind: the index finds the newest request with an id among those that the window holds, and no other,
// whatever was forgotten.
func TestWindowFind(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var w Window
		now, next := int64(0), uint64(0)
		last := map[string]uint64{}
		for range rapid.IntRange(1, 40).Draw(rt, "rounds") {
			now += int64(rapid.IntRange(0, 3).Draw(rt, "hours")) * int64(time.Hour)
			ids := rapid.SampledFrom([]uint64{5, 1 << 40}).Draw(rt, "ids")
			for range rapid.SampledFrom([]int{1, 7, 300, 1500}).Draw(rt, "requests") {
				next++
				id := fmt.Sprint("r", next%ids)
				w.Add(Request{ID: id, At: now, Index: next}, now, time.Hour, false)
				last[id] = next
			}
			oldest := w.At(0).Index
			if uint64(w.Len()) != next-oldest+1 {
				rt.Fatalf("%d requests after %d, the oldest is %d", w.Len(), next, oldest)
			}
			for id, n := range last {
				e, found := w.Find(id)
				if found != (n >= oldest) || found && (e.Index != n || e.ID != id) {
					rt.Fatalf("%s: found %t, %+v, want request %d; the oldest is %d", id, found, e, n, oldest)
				}
				if n < oldest {
					delete(last, id)
				}
			}
		}
	})
}
