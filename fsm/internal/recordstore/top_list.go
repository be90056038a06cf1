package recordstore

import "slices"

// TopList keeps the Limit smallest of the values that are added to it, by Compare, in memory for twice as many. Limit must be above 0.
type TopList[T any] struct {
	Limit   int
	Compare func(a, b T) int
	// Items has the candidates, in no order until Sorted is called.
	Items []T
	// Full is set once Limit values were added. Bound is then the last of the Limit smallest at the latest sort.
	Full  bool
	Bound T
}

// Wants reports whether a value could still be among the Limit smallest.
func (b *TopList[T]) Wants(v T) bool { return !b.Full || b.Compare(v, b.Bound) < 0 }

// Add offers a value to the list, which drops it if it cannot be among the Limit smallest.
func (b *TopList[T]) Add(v T) {
	if !b.Wants(v) {
		return
	}
	if b.Items = append(b.Items, v); len(b.Items) == b.Limit && !b.Full || len(b.Items)/2 >= b.Limit {
		b.Sorted()
	}
}

// Sorted returns the Limit smallest values so far, in order, and drops the others.
func (b *TopList[T]) Sorted() []T {
	slices.SortFunc(b.Items, b.Compare)
	if len(b.Items) >= b.Limit {
		b.Items, b.Full, b.Bound = b.Items[:b.Limit], true, b.Items[b.Limit-1]
	}
	return b.Items
}
