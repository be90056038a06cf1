package fsm

import "github.com/spexio/spex/internal/sys/sorted"

// newTree returns a copy-on-write tree without locks: the lock of the machine guards it.
func newTree[T any](less func(a, b T) bool) sorted.Tree[T] {
	return sorted.New(less)
}

// forEach calls f for the items of a tree, in order, until f returns an error.
func forEach[T any](tree sorted.Tree[T], f func(T) error) error {
	var err error
	tree.Scan(func(item T) bool {
		err = f(item)
		return err == nil
	})
	return err
}
