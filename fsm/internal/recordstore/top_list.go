package recordstore

import "slices"

// TopList keeps the first few of many values in an order, in little memory.
type TopList[T any] struct {
	Limit   int
	Compare func(a, b T) int
	Items   []T
	// Full is set once limit values are known of which bound is the last.
	Full  bool
	Bound T
}

// Wants reports whether a value may be among the first.
func (b *TopList[T]) Wants(v T) bool { return !b.Full || b.Compare(v, b.Bound) < 0 }

func (b *TopList[T]) Add(v T) {
	if !b.Wants(v) {
		return
	}
	if b.Items = append(b.Items, v); len(b.Items) == b.Limit && !b.Full || len(b.Items)/2 >= b.Limit {
		b.Sorted()
	}
}

// Sorted returns the first values so far. limit must be above 0.
func (b *TopList[T]) Sorted() []T {
	slices.SortFunc(b.Items, b.Compare)
	if len(b.Items) >= b.Limit {
		b.Items, b.Full, b.Bound = b.Items[:b.Limit], true, b.Items[b.Limit-1]
	}
	return b.Items
}
