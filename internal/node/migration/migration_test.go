package migration

import (
	"testing"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

func TestMigrationContinuesWhereTheEntryStopped(t *testing.T) {
	page := &Page{to: machine.SpecKey{Version: 2}, plan: []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 2}, {ID: "c", From: 1}, {ID: "d", From: 2}}}
	got := page.Count([]fsm.Move{{ID: "a", From: 1, Unchecked: true}}, nil)
	if got.Moved != 1 || got.Unchecked != 1 || got.Current != 1 || got.NextPageToken != "b" {
		t.Errorf("got %v", got)
	}
}

func TestMigrationLeavesOutWhatASplitHasTaken(t *testing.T) {
	page := &Page{to: machine.SpecKey{Namespace: "default", Version: 2}, plan: []fsm.Move{{ID: "a", From: 1}, {ID: "b", From: 1}}}
	slot := uint32(ring.SlotOf("default", "a"))
	if got := page.Count(page.plan, nil); got.Moved != 2 {
		t.Errorf("without a split: %v", got)
	}
	got := page.Count([]fsm.Move{{ID: "a", From: 1, Stays: "busy"}, page.plan[1]}, []*statev1.Split{{First: slot, End: slot + 1}})
	if got.Moved != 1 || len(got.Stayed) > 0 {
		t.Errorf("after a split: %v", got)
	}
}
