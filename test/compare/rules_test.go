//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

var beside = flag.String("beside", "", "the spex whose plain steps BenchmarkRules takes for the control")

// trial is a load on a cluster of its own.
type trial struct {
	system *system
	row    row
}

// BenchmarkRules compares the processor time of three servers for a step with three fields and two rules to that for a plain step.
// The speed of a virtual machine changes by a quarter within seconds, so both loads run at the same time. The control compares plain
// steps with plain steps, of the build -beside if that is given.
func BenchmarkRules(b *testing.B) {
	s := namedSystem(b, *servers)
	rows, err := chooseRows("256,batch")
	check(b, err)
	for _, plain := range rows {
		rules := plain
		rules.spexFlags = "--workload rules"
		b.Run(plain.name, func(b *testing.B) { compareTogether(b, trial{s, rules}, trial{s, plain}) })
		b.Run("control-"+plain.name, func(b *testing.B) {
			other := namedSystem(b, cmp.Or(*beside, *servers))
			other.client = s.client
			compareTogether(b, trial{s, plain}, trial{other, plain})
		})
	}
}

func compareTogether(b *testing.B, measured, base trial) {
	var ratios []float64
	for b.Loop() {
		costs := loadTogether(b, measured, base)
		ratios = append(ratios, costs[0]/costs[1])
	}
	b.ReportMetric(median(ratios), "ratio")
	b.Log(spread(ratios, threeDigits))
}

// loadTogether returns the microseconds that the servers use for a step of each trial.
func loadTogether(b *testing.B, trials ...trial) []float64 {
	costs, errs, dir := make([]float64, len(trials)), make([]error, len(trials)), b.TempDir()
	var clusters []*cluster
	for i, t := range trials {
		c, err := t.system.start(b.Context(), filepath.Join(dir, fmt.Sprint(i)), false)
		defer func() { check(b, c.stop()) }()
		check(b, err)
		clusters = append(clusters, c)
	}
	check(b, signal.Sleep(b.Context(), settle))
	var loads sync.WaitGroup
	for i, c := range clusters {
		loads.Go(func() {
			var f figures
			f, errs[i] = c.load(b.Context(), trials[i].row, 8*time.Second)
			costs[i] = f.servers
		})
	}
	loads.Wait()
	check(b, errors.Join(errs...))
	return costs
}
