// Package segments has lists whose older elements lie in a store, in numbered segments of equal length. A list reads a segment when one of
// its elements is first needed, so its users need not know where an element is. Histories and request windows are such lists.
package segments

import (
	"iter"
	"maps"
	"slices"
)

// List is a list that grows at the end and shrinks at the front, and whose older elements may lie in stored segments. The segments come
// first, in the order of their numbers. The recent elements follow, and are always in memory. All segments have the same length, and keep
// their numbers when elements are dropped. The zero value is an empty list.
//
// For example, Cut(16, 4, write) on a history of 70 steps writes the segments 0 to 3, and leaves a rest of 6 steps. After Join, the rest
// has 70 elements again. At(69) reads nothing, and At(20) reads segment 1, once.
//
// As with a ChunkList, a copy keeps its elements when the original changes. But copies share the map of the segments that were read, so
// another goroutine needs a copy on which ReadWith or EndReading was called.
type List[T any] struct {
	// inSegments counts the elements in segments, and recent has those after them.
	inSegments int
	recent     ChunkList[T]
	// cache is nil for a list that was never cut.
	cache *segmentCache[T]
}

// ReadFunc reads the whole segment with a number from the store. If it cannot, it panics.
type ReadFunc[T any] func(number int) ChunkList[T]

// segmentCache has the segments of a list that are in memory, and the function that reads the others. Copies of the list share it, so it is
// replaced, never changed, except that reads add to loaded.
type segmentCache[T any] struct {
	// length is the number of elements in each segment, and end the number after that of the last segment.
	length, end int
	read        ReadFunc[T]
	// loaded has segments as they are stored. Those in edited override them.
	loaded, edited map[int]*ChunkList[T]
}

// Len returns the number of elements.
func (l *List[T]) Len() int { return l.inSegments + l.recent.Len() }

// Recent returns the elements that are in no segment. The caller must not change them.
func (l *List[T]) Recent() *ChunkList[T] { return &l.recent }

// Held returns how many elements are in memory: the recent ones, and those of the segments that were read or edited.
func (l *List[T]) Held() int { return l.recent.Len() + l.cache.held() }

// Room returns the capacity of the list: for how many elements it has allocated memory.
func (l *List[T]) Room() int { return l.recent.Room() + l.cache.held() }

func (s *segmentCache[T]) held() int {
	if s == nil {
		return 0
	}
	return (len(s.loaded) + len(s.edited)) * s.length
}

// At returns the element at an index below Len. The caller must not change the element, unless it has called Own for it.
func (l *List[T]) At(i int) *T {
	if i >= l.inSegments {
		return l.recent.At(i - l.inSegments)
	}
	number, at := l.Extent().locate(i)
	return l.Segment(number).At(at)
}

// Segment returns a segment of the list's Extent, and reads it if it is not in memory. The first one may begin with dropped elements. The
// caller must not change the segment.
func (l *List[T]) Segment(number int) *ChunkList[T] {
	s := l.cache
	if segment := s.edited[number]; segment != nil {
		return segment
	}
	segment := s.loaded[number]
	if segment == nil {
		segment = new(s.read(number))
		s.loaded[number] = segment
	}
	return segment
}

// Append adds an element at the end.
func (l *List[T]) Append(v T) { l.recent.Append(v) }

// Grow allocates memory for n elements that the caller is about to append.
func (l *List[T]) Grow(n int) { l.recent.Grow(n) }

// DropFirst removes the first element, without reading it. The list must not be empty.
func (l *List[T]) DropFirst() {
	if l.inSegments > 0 {
		l.inSegments--
		return
	}
	l.recent.DropFirst()
}

// Set replaces the element at an index below Len.
func (l *List[T]) Set(i int, v T) {
	if i >= l.inSegments {
		l.recent.Set(i-l.inSegments, v)
		return
	}
	number, _ := l.Extent().locate(i)
	l.edit(number, number+1)
	*l.At(i) = v
}

// Own copies the elements from an index on, so that the caller may change them in place until it shares the list. It reads the segments
// that they lie in, which count as changed from then on.
func (l *List[T]) Own(i int) {
	if i < l.inSegments {
		number, _ := l.Extent().locate(i)
		l.edit(number, l.cache.end)
	}
	l.recent.Own(max(i-l.inSegments, 0))
}

// edit gives the list its own copies of the segments with numbers in [first, end), which it may then change in place.
func (l *List[T]) edit(first, end int) {
	next := *l.cache
	next.edited = map[int]*ChunkList[T]{}
	maps.Copy(next.edited, l.cache.edited)
	for number := first; number < end; number++ {
		segment := *l.Segment(number)
		segment.Own(0)
		next.edited[number] = &segment
	}
	l.cache = &next
}

// Backward iterates over the elements from the last to the first.
func (l *List[T]) Backward() iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		for i := l.Len() - 1; i >= 0; i-- {
			if !yield(i, l.At(i)) {
				return
			}
		}
	}
}

// InMemory iterates over the recent elements and those of the segments that were read, in no order.
func (l *List[T]) InMemory() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		parts := []*ChunkList[T]{&l.recent}
		if l.cache != nil {
			parts = slices.AppendSeq(parts, maps.Values(l.cache.loaded))
		}
		for _, part := range parts {
			for _, v := range part.Backward() {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// Recycled returns an empty list that reuses the memory of the last elements of l. No reader may have l.
func (l *List[T]) Recycled() List[T] { return Of(l.recent.Recycled()) }
