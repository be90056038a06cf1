package eventlog

// pages is a list whose elements never move, so that it needs no more memory while it grows. The zero value is ready
// for use.
type pages[T any] struct {
	all [][]T
	// n is the length. A smaller one removes the elements behind it.
	n uint32
}

const pageSize = 1 << 12

func (p *pages[T]) add(v T) {
	if int(p.n/pageSize) == len(p.all) {
		p.all = append(p.all, make([]T, pageSize))
	}
	*p.at(p.n) = v
	p.n++
}

func (p *pages[T]) at(i uint32) *T { return &p.all[i/pageSize][i%pageSize] }

// set sets an element, and makes the list longer if it ends before that. The elements between are zero.
func (p *pages[T]) set(i uint32, v T) {
	var zero T
	for p.n <= i {
		p.add(zero)
	}
	*p.at(i) = v
}
