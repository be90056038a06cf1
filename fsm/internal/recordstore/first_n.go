package recordstore

import "slices"

// FirstNCollector finds the N smallest of the values that are added to it, such as one page of a list, in memory for 2N values. Limit is N,
// and must be above 0. Compare orders the values.
type FirstNCollector[T any] struct {
	Limit   int
	Compare func(a, b T) int
	// Items has the added values that may still be among the N smallest. They are in no order until Sorted is called.
	Items []T
	// Full is set once N (Limit) values were added. Bound is then the Nth smallest value as of the latest sort, and only smaller values are
	// still collected.
	Full  bool
	Bound T
}

// Wants reports whether v could still be among the N smallest values, which the collector keeps.
func (l *FirstNCollector[T]) Wants(v T) bool { return !l.Full || l.Compare(v, l.Bound) < 0 }

// Add offers v to the collector, which discards it if it cannot be among the N smallest values.
func (l *FirstNCollector[T]) Add(v T) {
	if !l.Wants(v) {
		return
	}
	if l.Items = append(l.Items, v); len(l.Items) == l.Limit && !l.Full || len(l.Items)/2 >= l.Limit {
		l.Sorted()
	}
}

// Sorted returns the N (Limit) smallest of the values that were added so far, in order, and discards the others.
func (l *FirstNCollector[T]) Sorted() []T {
	slices.SortFunc(l.Items, l.Compare)
	if len(l.Items) >= l.Limit {
		l.Items, l.Full, l.Bound = l.Items[:l.Limit], true, l.Items[l.Limit-1]
	}
	return l.Items
}
