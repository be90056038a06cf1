package pebblekv

import (
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// If the same instances take steps between all checkpoints, each table of an index by time overlaps only the one before it. Such a
// staircase makes level 0 ever deeper. But Pebble counts the tables over one key, and sees no reason to compact.

// flattenStaircase starts a compaction of level 0, unless Pebble runs or wants one.
func (d *database) flattenStaircase() error {
	m := d.pebble.Metrics()
	isDue := func(level pebble.LevelMetrics) bool { return level.Score > 0 }
	if m.Compact.NumInProgress > 0 || slices.ContainsFunc(m.Levels[:levels-1], isDue) {
		return nil
	}
	tables, err := d.pebble.SSTables()
	if err != nil || len(tables[0]) == 0 {
		return err
	}
	oldest := slices.MinFunc(tables[0], func(a, b pebble.SSTableInfo) int { return cmp.Compare(a.LargestSeqNum, b.LargestSeqNum) })
	d.compactAround(oldest.Smallest.UserKey) // which takes in all tables of level 0 that overlap each other
	return nil
}
