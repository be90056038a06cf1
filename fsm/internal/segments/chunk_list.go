package segments

import (
	"iter"
	"slices"
)

// This file has lists whose readers need no lock: histories and request windows are such lists, and a snapshot
// shares them with the machine.

const (
	chunkLen = 64
	// usualLen is for how many elements a list has room once it gets its second.
	usualLen = 8
)

// ChunkList is a list that grows at the end and shrinks at the front. A reader may keep a value of it, because the
// elements of that value never change: Append writes only beyond the length of older values, and Set copies the chunk
// that it changes. Append must be called only on the newest value.
type ChunkList[T any] struct {
	// skip counts the elements at the front of the first chunk that are no longer kept.
	skip int
	// full holds chunks of exactly chunkLen elements, tail the elements after them.
	full [][]T
	tail []T
}

// Len returns the number of elements.
func (c *ChunkList[T]) Len() int { return len(c.full)*chunkLen + len(c.tail) - c.skip }

// Room returns for how many elements the list has memory.
func (c *ChunkList[T]) Room() int { return len(c.full)*chunkLen + cap(c.tail) }

// At returns the element at an index below Len. The caller must not change the element, unless it has called Own for it.
func (c *ChunkList[T]) At(i int) *T {
	i += c.skip
	if n := i / chunkLen; n < len(c.full) {
		return &c.full[n][i%chunkLen]
	}
	return &c.tail[i-len(c.full)*chunkLen]
}

// Append adds an element at the end.
func (c *ChunkList[T]) Append(v T) {
	if len(c.tail) == chunkLen {
		c.full, c.tail = append(c.full, c.tail), nil
		if len(c.full) > 1 || c.skip > 0 { // the list is long, so the next chunk fills up too
			c.tail = make([]T, 0, chunkLen)
		}
	}
	if n := len(c.tail); n > 0 && n < usualLen && n == cap(c.tail) {
		c.tail = append(make([]T, 0, usualLen), c.tail...)
	}
	c.tail = append(c.tail, v)
}

// Grow makes room for n elements that the caller is about to append.
func (c *ChunkList[T]) Grow(n int) {
	if room := chunkLen - len(c.tail); room > 0 {
		c.tail = slices.Grow(c.tail, min(room, n))
	}
}

// DropFirst removes the first element. The list must not be empty.
func (c *ChunkList[T]) DropFirst() {
	if c.skip++; c.skip == chunkLen && len(c.full) > 0 {
		c.full, c.skip = c.full[1:], 0
	}
}

// Set replaces the element at an index below Len.
func (c *ChunkList[T]) Set(i int, v T) {
	i += c.skip
	n := i / chunkLen
	if n == len(c.full) {
		c.tail = slices.Clone(c.tail)
		c.tail[i-n*chunkLen] = v
		return
	}
	c.full = slices.Clone(c.full)
	c.full[n] = slices.Clone(c.full[n])
	c.full[n][i%chunkLen] = v
}

// Own copies the elements from an index on, so that the caller may change them in place until it shares the value. It may then
// append to this value beside the one that it is a copy of.
func (c *ChunkList[T]) Own(i int) {
	c.full = slices.Clone(c.full)
	for n := (i + c.skip) / chunkLen; n < len(c.full); n++ {
		c.full[n] = slices.Clone(c.full[n])
	}
	c.tail = append(make([]T, 0, min(len(c.tail)+usualLen/2, chunkLen)), c.tail...)
}

// Backward iterates over the elements from the last to the first.
func (c *ChunkList[T]) Backward() iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		for i := c.Len() - 1; i >= 0; i-- {
			if !yield(i, c.At(i)) {
				return
			}
		}
	}
}

// Recycled returns an empty list that overwrites the last elements of c. No reader may have c.
func (c *ChunkList[T]) Recycled() ChunkList[T] { return ChunkList[T]{tail: c.tail[:0]} }
