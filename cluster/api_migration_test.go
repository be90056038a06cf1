package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm"
)

func TestMigrationContinuesWhereTheEntryStopped(t *testing.T) {
	plan := []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 2}, {ID: "c", From: 1}, {ID: "d", From: 2}}
	page := migratedPage(2, plan, []fsm.Move{{ID: "a", From: 1, Unchecked: true}}, "")
	if page.Moved != 1 || page.Unchecked != 1 || page.Current != 1 || page.NextPageToken != "b" {
		t.Errorf("got %v", page)
	}
}
