package postgres

import "testing"

func TestCostOfFull(t *testing.T) {
	for want, stats := range map[string]tableStatistics{
		"unknown, since the table has no statistics: run ANALYZE on it, and repeat this command": {Heap: 8192},
		"up to 200 B more WAL for each UPDATE or DELETE; the statistics count none so far":       {Heap: 8000, Rows: 40},
		"about 64 B more WAL for each UPDATE or DELETE; 1.0 MiB a day, at 49152 in the last 3 days": {
			Heap: 8192, Rows: 10, Width: 64, Changes: 49152, Seconds: 3 * 86400},
		"about 10.0 KiB more WAL for each UPDATE or DELETE, mostly large values (TOAST), which are logged even if unchanged; 20.0 KiB for the 2 so far": {
			Heap: 8192, Rows: 10, Width: 240, Toast: 100_000, Changes: 2, Seconds: 60},
	} {
		if got := stats.cost(); got != want {
			t.Errorf("%+v costs\n%s\nand not\n%s", stats, got, want)
		}
	}
}
