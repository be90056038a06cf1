package segments

import (
	"maps"
)

// Extent says which segments a list has, as a range of numbers, so that a list needs no directory however long it is. It is zero for a list
// that was never cut.
type Extent struct {
	// Length is the number of elements in each segment, and End the number after that of the last segment.
	Length, End int
	// Elements counts the elements in segments, without those that the list has dropped from its front.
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

// Has reports whether the segment with a number is part of the list.
func (e Extent) Has(number int) bool { return e.First() <= number && number < e.End }

// locate returns the number of the segment that has the list's element i, and the element's index in that segment.
func (e Extent) locate(i int) (number, at int) {
	if i < 0 {
		panic("segments: the index is negative")
	}
	i += e.End*e.Length - e.Elements
	return i / e.Length, i % e.Length
}

// Of returns a list of the given elements, without segments.
func Of[T any](elements ChunkList[T]) List[T] { return List[T]{recent: elements} }

// Extent returns which segments the list has.
func (l *List[T]) Extent() Extent {
	if l.cache == nil {
		return Extent{}
	}
	return Extent{Length: l.cache.length, End: l.cache.end, Elements: l.inSegments}
}

// Unchanged returns how many of the first elements lie in segments that are as they were stored.
func (l *List[T]) Unchanged() int {
	n := l.inSegments
	if n == 0 {
		return 0
	}
	for number := range l.cache.edited {
		n = min(n, l.inSegments-(l.cache.end-number)*l.cache.length)
	}
	return max(n, 0)
}

// Cut divides the list into segments, whose extent it returns, and a rest, in which it leaves at least keep of the recent elements if there
// are so many. It passes each new or changed segment to write, which must not keep it. length is the number of elements in a segment,
// unless the list was cut before and so has its length. The list stays as it is.
func (l *List[T]) Cut(length, keep int, write func(number int, segment *ChunkList[T])) (_ Extent, rest List[T]) {
	e, recent := Extent{Length: length}, l.recent
	if l.cache != nil {
		e = l.Extent()
		for number, segment := range l.cache.edited {
			if e.Has(number) {
				write(number, segment)
			}
		}
	}
	var segment ChunkList[T]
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

// Join undoes a Cut: it puts the segments e before the elements of l, which is the rest. The list calls read when it first needs a segment.
func (l *List[T]) Join(e Extent, read ReadFunc[T]) {
	l.inSegments = e.Elements
	l.cache = &segmentCache[T]{length: e.Length, end: e.End, read: read, loaded: map[int]*ChunkList[T]{}}
}

// ReadWith makes a copy of a list read further segments through read, and keep them to itself, so that another goroutine can use the copy.
func (l *List[T]) ReadWith(read ReadFunc[T]) {
	if l.cache == nil {
		return
	}
	own := *l.cache
	own.read = read
	own.loaded = maps.Clone(own.loaded)
	l.cache = &own
}

// EndReading stops a list from reading segments, for when it outlives their stored form. It then panics if it needs one that it has not
// read.
func (l *List[T]) EndReading() {
	l.ReadWith(func(int) ChunkList[T] { panic("segments: a segment is needed after the end of reading") })
}
