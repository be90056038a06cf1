package fsm

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/testkit/long"
)

// TestSortedChangesServeLaterSearches: repeated searches stop walking through the changed records, and find what changes after the sort.
func TestSortedChangesServeLaterSearches(t *testing.T) {
	long.Checks(t, 10)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		for range 3 {
			mustCheckpoint(t, c.s)
			c.change()
			for range recordstore.WalksPerSort + 2 {
				c.s.Scan("a", "", "", "", 1)
			}
			if walked := c.s.records.ChangedOrder.Walked.Load(); walked > 0 {
				rt.Fatalf("searches still walk through %d records", walked)
			}
			c.change()
			for range 8 {
				c.check(c.s, c.all(AllSlots()))
			}
		}
	})
}
