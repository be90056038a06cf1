//go:build linux

package main

import (
	"cmp"
	"flag"
	"testing"
	"time"
)

var beside = flag.String("beside", "", "the spex that the benchmarks compare with -servers")

// BenchmarkRules compares the processor time of three servers for a step with three fields and two rules to that for a plain step.
// Both loads run at the same time. The control compares plain steps with plain steps, of the build -beside if that is given.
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

// BenchmarkSenders does the same for orders whose steps have a sender and a trace.
func BenchmarkSenders(b *testing.B) {
	s := namedSystem(b, *servers)
	rows, err := chooseRows("orders,orders-batch")
	check(b, err)
	for _, plain := range rows {
		traced := plain
		traced.spexFlags = "--traces"
		b.Run(plain.name, func(b *testing.B) { compareTogether(b, trial{s, traced}, trial{s, plain}) })
	}
}

func compareTogether(b *testing.B, measured, base trial) {
	var ratios []float64
	for b.Loop() {
		found, err := loadTogether(b.Context(), b.TempDir(), 8*time.Second, 0, measured, base)
		check(b, err)
		ratios = append(ratios, found[0].servers/found[1].servers)
	}
	b.ReportMetric(median(ratios), "ratio")
	b.Log(spread(ratios, threeDigits))
}
