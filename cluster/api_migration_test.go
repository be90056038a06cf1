package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/ring"
)

func TestMigrationContinuesWhereTheEntryStopped(t *testing.T) {
	plan := []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 2}, {ID: "c", From: 1}, {ID: "d", From: 2}}
	page := migratedPage(fsm.SpecKey{Version: 2}, plan, []fsm.Move{{ID: "a", From: 1, Unchecked: true}}, "", fsm.Slots{End: ring.Slots})
	if page.Moved != 1 || page.Unchecked != 1 || page.Current != 1 || page.NextPageToken != "b" {
		t.Errorf("got %v", page)
	}
}

func TestMigrationLeavesToAChildWhatItTook(t *testing.T) {
	plan, kept := []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 1}}, uint32(ring.SlotOf("default", "b"))
	done := []fsm.Move{{ID: "a", From: 1, Stays: "busy"}, {ID: "b", From: 1}}
	page := migratedPage(fsm.SpecKey{Namespace: "default", Version: 2}, plan, done, "", fsm.Slots{First: kept, End: kept + 1})
	if page.Moved != 1 || len(page.Stayed) > 0 {
		t.Errorf("got %v", page)
	}
}
