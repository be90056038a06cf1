//go:build linux

package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// BenchmarkRules compares the processor time of three servers for a step with three fields and two rules to that for a plain step.
// The speed of a virtual machine changes by a quarter within seconds, so both loads run at the same time, each on a new cluster.
// The control is a second plain load in the place of the rules.
func BenchmarkRules(b *testing.B) {
	s := namedServers(b)
	for _, c := range []struct{ name, row, workload string }{{"256", "256", "rules"}, {"batch", "batch", "rules"}, {"control", "256", "loop"}} {
		b.Run(c.name, func(b *testing.B) {
			rows, err := chooseRows(c.row)
			check(b, err)
			plain, other := rows[0], rows[0]
			other.spexFlags = "--workload " + c.workload
			var ratios []float64
			for b.Loop() {
				costs := loadTogether(b, s, plain, other)
				ratios = append(ratios, costs[1]/costs[0])
			}
			b.ReportMetric(median(ratios), "x-plain")
			b.Log(spread(ratios, threeDigits))
		})
	}
}

// loadTogether returns the microseconds that the servers use for a step of each load.
func loadTogether(b *testing.B, s *system, rows ...row) []float64 {
	costs, errs, dir := make([]float64, len(rows)), make([]error, len(rows)), b.TempDir()
	var clusters []*cluster
	for i := range rows {
		c, err := s.start(b.Context(), filepath.Join(dir, fmt.Sprint(i)), false)
		defer func() { check(b, c.stop()) }()
		check(b, err)
		clusters = append(clusters, c)
	}
	check(b, sleep(b.Context(), settle))
	var loads sync.WaitGroup
	for i, c := range clusters {
		loads.Go(func() {
			var f figures
			f, errs[i] = c.load(b.Context(), rows[i], 8*time.Second)
			costs[i] = f.servers
		})
	}
	loads.Wait()
	check(b, errors.Join(errs...))
	return costs
}
