// Package debt takes back what was counted. After a split or a restore, the shard that has an instance is not always the one that has
// counted its steps. That shard then keeps a debt, which the sum of all shards pays.
package debt

// Net pays as much of a debt as a count allows, and returns what is left of both.
func Net(count, debt uint64) (left, owed uint64) {
	paid := min(count, debt)
	return count - paid, debt - paid
}
