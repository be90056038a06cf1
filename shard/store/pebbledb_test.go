package store

import "testing"

func TestCompactionsWaitOnlyWhereTheDiskHasRoom(t *testing.T) {
	for _, c := range []struct {
		name           string
		disk, memTable uint64
		want           int
	}{
		{"a disk of unknown size", 0, memTableSize, 2},
		{"a disk that bounds the memtables", 1 << 30, 1 << 30 / memTableShare, 2},
		{"a small disk", 8 << 30, memTableSize, 5},
		{"a small disk with little memory", 2 << 30, minMemTableSize, 8},
		{"a large disk", 1 << 40, memTableSize, 8},
	} {
		if got := (Options{diskBytes: c.disk, memTableBytes: c.memTable}).flushesPerCompaction(); got != c.want {
			t.Errorf("%s: a compaction waits for %d flushes, want %d", c.name, got, c.want)
		}
	}
}
