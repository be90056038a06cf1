//go:build linux

package main

import "testing"

// The most bytes that a server may allocate and write for a step of a wallet with 1,000 steps that is not in the cache.
const longAllocated, longWritten = 120_000, 33_000

// BenchmarkLongLivedBudgets fails if a step of a small form of BenchmarkLongLived costs more than its budget.
func BenchmarkLongLivedBudgets(b *testing.B) {
	const wallets, history, steps = 500, 1_000, 8_000
	k := newBank(b, namedSystem(b, *servers), wallets, history)
	check(b, k.fill(b.Context()))
	check(b, k.shrinkCache(b.Context()))
	_, err := k.measure(b.Context(), wallets) // fills the cache
	check(b, err)
	cost, err := k.measure(b.Context(), steps)
	check(b, err)
	check(b, k.verify(b.Context()))
	b.Logf("%.0f µs a step; checkpoints write %.0f B, and compactions %.0f B", cost.servers, cost.checkpointed, cost.compacted)
	withinBudget(b, "B/step", cost.bytes, longAllocated)
	withinBudget(b, "written-B/step", cost.checkpointed+cost.compacted, longWritten)
}
