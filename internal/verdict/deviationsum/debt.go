package deviationsum

// This file subtracts withdrawals from counts that another shard may have. After a split or a restore, the shard that has an instance is
// not always the shard that has counted its steps. The shard that withdraws a step then keeps a debt, which is subtracted from the sum of
// all shards.

// Net subtracts as much of a debt from a count as it can, and returns what is left of both. At least one result is 0.
func Net(count, debt uint64) (left, owed uint64) {
	paid := min(count, debt)
	return count - paid, debt - paid
}
