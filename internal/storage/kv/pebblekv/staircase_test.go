package pebblekv

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv"
)

// A busy instance moves on in an index by time. A write that waits for ever ends the test with a deadlock.
func TestAStaircaseOfTablesStopsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, share(t, vfs.NewMem()), "store")
		keyAt := func(time int) []byte { return fmt.Appendf(nil, "u%03d", time) }
		const writes = 3 * stallDepth
		deepest := 0
		for time := range writes {
			must(t, s.Write(kv.Batch{Pairs: []kv.Pair{{Key: keyAt(time)}, {Key: keyAt(time + 1), Value: []byte("x")}}}))
			synctest.Wait()
			deepest = max(deepest, s.db.Load().depth())
		}
		if deepest != stallDepth {
			t.Errorf("level 0 was %d tables deep, want %d", deepest, stallDepth)
		}
		expect(t, s, content{string(keyAt(writes)): "x"})
	})
}
