package machine

import "github.com/spexio/spex/internal/sys/sorted"

// NewTree returns an empty copy-on-write tree that is sorted by less. It has no lock of its own: the lock of the shard or catalog that
// holds it guards it.
func NewTree[T any](less func(a, b T) bool) sorted.Tree[T] {
	return sorted.New(less)
}

// ForEach calls f for the items of a tree, in order, until f returns an error.
func ForEach[T any](tree sorted.Tree[T], f func(T) error) error {
	var err error
	tree.Scan(func(item T) bool {
		err = f(item)
		return err == nil
	})
	return err
}
