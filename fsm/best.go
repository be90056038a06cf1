package fsm

import "slices"

// topList keeps the first few of many values in an order, in little memory.
type topList[T any] struct {
	limit   int
	compare func(a, b T) int
	items   []T
	// full is set once limit values are known of which bound is the last.
	full  bool
	bound T
}

// wants reports whether a value may be among the first.
func (b *topList[T]) wants(v T) bool { return !b.full || b.compare(v, b.bound) < 0 }

func (b *topList[T]) add(v T) {
	if !b.wants(v) {
		return
	}
	if b.items = append(b.items, v); len(b.items) == b.limit && !b.full || len(b.items)/2 >= b.limit {
		b.sorted()
	}
}

// sorted returns the first values so far. limit must be above 0.
func (b *topList[T]) sorted() []T {
	slices.SortFunc(b.items, b.compare)
	if len(b.items) >= b.limit {
		b.items, b.full, b.bound = b.items[:b.limit], true, b.items[b.limit-1]
	}
	return b.items
}
