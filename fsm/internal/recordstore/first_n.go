package recordstore

import "slices"

// FirstNCollector keeps the Limit smallest of the values that are added to it, by Compare, in memory for twice as many. Limit must be above 0.
type FirstNCollector[T any] struct {
	Limit   int
	Compare func(a, b T) int
	// Items has the candidates, in no order until Sorted is called.
	Items []T
	// Full is set once Limit values were added. Bound is then the last of the Limit smallest at the latest sort.
	Full  bool
	Bound T
}

// Wants reports whether a value could still be among the Limit smallest.
func (l *FirstNCollector[T]) Wants(v T) bool { return !l.Full || l.Compare(v, l.Bound) < 0 }

// Add offers a value to the list, which drops it if it cannot be among the Limit smallest.
func (l *FirstNCollector[T]) Add(v T) {
	if !l.Wants(v) {
		return
	}
	if l.Items = append(l.Items, v); len(l.Items) == l.Limit && !l.Full || len(l.Items)/2 >= l.Limit {
		l.Sorted()
	}
}

// Sorted returns the Limit smallest values so far, in order, and drops the others.
func (l *FirstNCollector[T]) Sorted() []T {
	slices.SortFunc(l.Items, l.Compare)
	if len(l.Items) >= l.Limit {
		l.Items, l.Full, l.Bound = l.Items[:l.Limit], true, l.Items[l.Limit-1]
	}
	return l.Items
}
