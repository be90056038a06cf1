package cluster

import (
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestMigrationNamesTheSplitsBeforeItsEntry(t *testing.T) {
	for index, want := range map[uint64]int{9: 0, 10: 0, 11: 1} {
		if seen := splitsBefore([]*statev1.Split{{Index: 10}}, index); len(seen) != want {
			t.Errorf("the entry at %d has seen %v", index, seen)
		}
	}
}
