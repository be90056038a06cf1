//go:build linux

package main

import (
	"testing"
	"time"
)

// budgets has the most that a step may cost three servers with six shards: the bytes that they allocate together, and log entries.
var budgets = []struct {
	row            string
	bytes, entries float64
}{
	{"interleaved", 6_000, 0.014},
	{"whole-orders", 6_450, 0.014},
	{"paced-async", 19_500, 0.18},
}

// BenchmarkBudgets fails if a step costs more than its budget. It judges only counts, since times depend on the machine.
func BenchmarkBudgets(b *testing.B) {
	s := namedSystem(b, *servers)
	s.flags = append(s.flags, "--shards", "6")
	for _, budget := range budgets {
		b.Run(budget.row, func(b *testing.B) {
			rows, err := chooseRows(budget.row)
			check(b, err)
			found, err := loadTogether(b.Context(), b.TempDir(), 20*time.Second, 0, trial{s, rows[0]})
			check(b, err)
			withinBudget(b, "B/step", found[0].bytes, budget.bytes)
			withinBudget(b, "entries/step", found[0].entries, budget.entries)
		})
	}
}

func withinBudget(b *testing.B, unit string, got, most float64) {
	b.Helper()
	b.ReportMetric(got, unit)
	b.Logf("%.5g %s, with a budget of %g", got, unit, most)
	if got <= 0 || got > most {
		b.Errorf("%s: over the budget, or missing from the metrics", unit)
	}
}
