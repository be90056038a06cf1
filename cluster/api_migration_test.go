package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

func TestMigrationContinuesWhereTheEntryStopped(t *testing.T) {
	plan := []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 2}, {ID: "c", From: 1}, {ID: "d", From: 2}}
	page := migratedPage(fsm.SpecKey{Version: 2}, plan, []fsm.Move{{ID: "a", From: 1, Unchecked: true}}, "", nil)
	if page.Moved != 1 || page.Unchecked != 1 || page.Current != 1 || page.NextPageToken != "b" {
		t.Errorf("got %v", page)
	}
}

// A split at index 10 takes the instance a from a shard whose plan has it.
func TestMigrationCountsWhatTheShardOwnedAtItsEntry(t *testing.T) {
	plan, slot := []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 1}}, uint32(ring.SlotOf("default", "a"))
	splits := []*statev1.Split{{First: slot, End: slot + 1, Index: 10}}
	for _, c := range []struct {
		index, moved uint64
		stays        string
		splits       int
	}{{index: 9, moved: 2}, {index: 10, moved: 2}, {index: 11, moved: 1, stays: "busy", splits: 1}} {
		seen := splitsBefore(splits, c.index)
		page := migratedPage(fsm.SpecKey{Namespace: "default", Version: 2}, plan, []fsm.Move{{ID: "a", From: 1, Stays: c.stays}, plan[1]}, "", seen)
		if page.Moved != c.moved || len(page.Stayed) > 0 || len(seen) != c.splits {
			t.Errorf("the entry at %d has seen %v, and counts %v", c.index, seen, page)
		}
	}
}
