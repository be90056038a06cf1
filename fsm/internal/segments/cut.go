package segments

import (
	"maps"

	"github.com/spexio/spex/fsm/chunks"
)

// Extent says which segments a list has. So a list needs no directory, however long it is. It is zero for a list that was never cut.
type Extent struct {
	// Length is that of each segment, and End the number after the last one.
	Length, End int
	// Elements counts those of the segments that the list has not dropped.
	Elements int
}

// First returns the number of the first segment, or End if there is none.
func (e Extent) First() int {
	if e.Elements == 0 {
		return e.End
	}
	number, _ := e.locate(0)
	return number
}

// Has reports whether the list has a segment.
func (e Extent) Has(number int) bool { return e.First() <= number && number < e.End }

// locate returns the segment of an element, and its index there.
func (e Extent) locate(i int) (number, at int) {
	if i < 0 {
		panic("segments: the index is negative")
	}
	i += e.End*e.Length - e.Elements
	return i / e.Length, i % e.Length
}

// Of returns a list without segments.
func Of[T any](elements chunks.List[T]) List[T] { return List[T]{recent: elements} }

// Extent returns the extent of the list.
func (l *List[T]) Extent() Extent {
	if l.shelf == nil {
		return Extent{}
	}
	return Extent{Length: l.shelf.length, End: l.shelf.end, Elements: l.old}
}

// Unchanged returns how many of the first elements lie in segments that are as they were stored.
func (l *List[T]) Unchanged() int {
	n := l.old
	if n == 0 {
		return 0
	}
	for number := range l.shelf.edited {
		n = min(n, l.old-(l.shelf.end-number)*l.shelf.length)
	}
	return max(n, 0)
}

// Cut divides the list into segments and a rest, which gets at least keep of the recent elements. It passes each new or changed segment to
// write, which must not keep it. length counts only for a list that was never cut. The list stays as it is.
func (l *List[T]) Cut(length, keep int, write func(number int, segment *chunks.List[T])) (_ Extent, rest List[T]) {
	e, recent := Extent{Length: length}, l.recent
	if l.shelf != nil {
		e = l.Extent()
		for number, segment := range l.shelf.edited {
			if e.Has(number) {
				write(number, segment)
			}
		}
	}
	var segment chunks.List[T]
	for recent.Len() >= e.Length+keep {
		segment = segment.Recycled()
		segment.Grow(e.Length)
		for range e.Length {
			segment.Append(*recent.At(0))
			recent.DropFirst()
		}
		write(e.End, &segment)
		e.End++
		e.Elements += e.Length
	}
	return e, Of(recent)
}

// Join puts the segments of a Cut before its rest again.
func (l *List[T]) Join(e Extent, read Read[T]) {
	l.old = e.Elements
	l.shelf = &shelf[T]{length: e.Length, end: e.End, read: read, loaded: map[int]*chunks.List[T]{}}
}

// ReadWith lets a copy of a list read further segments by itself.
func (l *List[T]) ReadWith(read Read[T]) {
	if l.shelf == nil {
		return
	}
	own := *l.shelf
	own.read = read
	own.loaded = maps.Clone(own.loaded)
	l.shelf = &own
}

// EndReading is for a list that outlives the stored form of its segments. To need a segment that it has not read is then a bug.
func (l *List[T]) EndReading() {
	l.ReadWith(func(int) chunks.List[T] { panic("segments: a segment is needed after the end of reading") })
}
