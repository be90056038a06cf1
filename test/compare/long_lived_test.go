//go:build linux

package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	longWallets   = flag.Int("long.wallets", 500, "the wallets of each server in BenchmarkLongLived; the cache grows with them")
	longHistories = flag.String("long.histories", "1000,10000", "the values of history_limit in BenchmarkLongLived")
	longSteps     = flag.Int("long.steps", 10_000, "the steps of a turn in BenchmarkLongLived; -beside gets fewer")
)

// longColumns are the costs of a step in the table of BenchmarkLongLived.
var longColumns = []struct {
	title string
	of    func(figures) float64
}{
	{"processor time, µs", func(f figures) float64 { return f.servers }},
	{"allocated, kB", func(f figures) float64 { return f.bytes / 1000 }},
	{"written, kB", func(f figures) float64 { return (f.checkpointed + f.compacted) / 1000 }},
	{"by checkpoints", func(f figures) float64 { return f.checkpointed / 1000 }},
	{"by compactions", func(f figures) float64 { return f.compacted / 1000 }},
}

// longRow is one build with one length of histories.
type longRow struct {
	name  string
	bank  *bank
	steps int
	turns []figures
}

// BenchmarkLongLived measures steps in order for random wallets with full histories, far more of them than the cache holds. Each
// iteration is one turn of every length of histories for -servers, and of the first for -beside, if that is given.
//
// The written bytes exclude the Raft log. The small cache makes checkpoints and compactions frequent, so compare only runs with equally
// many wallets.
func BenchmarkLongLived(b *testing.B) {
	if min(*longWallets, *longSteps) < 10 {
		b.Fatal("-long.wallets and -long.steps must be at least 10")
	}
	var rows []*longRow
	var ratios [][2]*longRow
	add := func(name, program string, history, steps int) *longRow {
		k := newBank(b, namedSystem(b, program), *longWallets, history)
		r := &longRow{name: fmt.Sprintf("%s at %d", name, history), bank: k, steps: steps}
		rows = append(rows, r)
		return r
	}
	for i, text := range strings.Split(*longHistories, ",") {
		history, err := strconv.Atoi(text)
		check(b, err)
		own := add("Spex", *servers, history, *longSteps)
		if i > 0 {
			ratios = append(ratios, [2]*longRow{own, rows[0]})
		} else if *beside != "" {
			steps := max(*longSteps/4, bankBatch) // a step of v0.6.0 costs far more
			other := add("beside", *beside, history, steps)
			ratios = append(ratios, [2]*longRow{own, other})
		}
	}

	logf("filling %d servers", len(rows))
	check(b, inParallel(b.Context(), len(rows), func(ctx context.Context, i int) error {
		if err := rows[i].bank.fill(ctx); err != nil {
			return fmt.Errorf("fill %s: %w", rows[i].name, err)
		}
		return nil
	}))
	for _, r := range rows {
		logf("%s: warming up", r.name)
		check(b, r.bank.shrinkCache(b.Context()))
		_, err := r.bank.measure(b.Context(), r.steps)
		check(b, err)
	}
	for turn := 0; b.Loop(); turn++ {
		for i := range rows {
			r := rows[(turn+i)%len(rows)]
			f, err := r.bank.measure(b.Context(), r.steps)
			check(b, err)
			logf("turn %d, %s: %.0f µs, %.0f + %.0f B written", turn+1, r.name, f.servers, f.checkpointed, f.compacted)
			r.turns = append(r.turns, f)
		}
	}
	for _, r := range rows {
		check(b, r.bank.verify(b.Context()))
	}
	printLongTable(rows, ratios)
}

// summary returns the mean and the range of the turns. A median would leave out large compactions, which few turns have.
func (r *longRow) summary(of func(figures) float64) (mean, lowest, highest float64) {
	var values []float64
	for _, f := range r.turns {
		values = append(values, of(f))
		mean += of(f) / float64(len(r.turns))
	}
	return mean, slices.Min(values), slices.Max(values)
}

func printLongTable(rows []*longRow, ratios [][2]*longRow) {
	fmt.Printf("\nMean (lowest to highest) of %d turns, %d wallets.\n\n| a step |", len(rows[0].turns), *longWallets)
	for _, col := range longColumns {
		fmt.Printf(" %s |", col.title)
	}
	fmt.Print("\n|---|", strings.Repeat("---|", len(longColumns)))
	for _, r := range rows {
		fmt.Printf("\n| %s |", r.name)
		for _, col := range longColumns {
			mean, lowest, highest := r.summary(col.of)
			fmt.Printf(" %s (%s to %s) |", threeDigits(mean), threeDigits(lowest), threeDigits(highest))
		}
	}
	for _, pair := range ratios {
		fmt.Printf("\n| %s / %s |", pair[0].name, pair[1].name)
		for _, col := range longColumns {
			measured, _, _ := pair[0].summary(col.of)
			base, _, _ := pair[1].summary(col.of)
			fmt.Printf(" %s |", threeDecimals(measured/base))
		}
	}
	fmt.Print("\n\n")
}
