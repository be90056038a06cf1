// Package sorted has ordered, copy-on-write trees without locks.
//
// Tree is an interface for the sake of build time. A package that sees a struct with a *btree.BTreeG in it, even in an unexported
// field, compiles all methods of that tree again, for each type of item. Twenty packages see the structs of fsm.
package sorted

import "github.com/tidwall/btree"

// Tree is a B-tree. Apart from From and After, its methods are those of btree.BTreeG.
//
// A closure that is passed to a method escapes to the heap, with the variables that it changes. Code that runs for each step uses
// From and After, which need none.
type Tree[T any] interface {
	Len() int
	Get(key T) (T, bool)
	Min() (T, bool)
	Max() (T, bool)
	Items() []T
	Scan(visit func(T) bool)
	Ascend(pivot T, visit func(T) bool)
	Descend(pivot T, visit func(T) bool)
	Set(item T) (T, bool)
	Load(item T) (T, bool)
	Delete(key T) (T, bool)
	PopMin() (T, bool)
	PopMax() (T, bool)
	Clear()
	Copy() Tree[T]
	// From returns the first item that is not less than pivot.
	From(pivot T) (T, bool)
	// After returns the first item that is greater than pivot.
	After(pivot T) (T, bool)
}

// New returns an empty tree. It is not inlined, so that those who inline its callers do not compile the tree again.
//
//go:noinline
func New[T any](less func(a, b T) bool) Tree[T] {
	return tree[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

// tree does not embed the B-tree, which would add a wrapper for each of its many methods.
type tree[T any] struct{ b *btree.BTreeG[T] }

func (t tree[T]) Len() int                            { return t.b.Len() }
func (t tree[T]) Get(key T) (T, bool)                 { return t.b.Get(key) }
func (t tree[T]) Min() (T, bool)                      { return t.b.Min() }
func (t tree[T]) Max() (T, bool)                      { return t.b.Max() }
func (t tree[T]) Items() []T                          { return t.b.Items() }
func (t tree[T]) Scan(visit func(T) bool)             { t.b.Scan(visit) }
func (t tree[T]) Ascend(pivot T, visit func(T) bool)  { t.b.Ascend(pivot, visit) }
func (t tree[T]) Descend(pivot T, visit func(T) bool) { t.b.Descend(pivot, visit) }
func (t tree[T]) Set(item T) (T, bool)                { return t.b.Set(item) }
func (t tree[T]) Load(item T) (T, bool)               { return t.b.Load(item) }
func (t tree[T]) Delete(key T) (T, bool)              { return t.b.Delete(key) }
func (t tree[T]) PopMin() (T, bool)                   { return t.b.PopMin() }
func (t tree[T]) PopMax() (T, bool)                   { return t.b.PopMax() }
func (t tree[T]) Clear()                              { t.b.Clear() }
func (t tree[T]) Copy() Tree[T]                       { return tree[T]{t.b.Copy()} }

func (t tree[T]) From(pivot T) (first T, ok bool) {
	t.b.Ascend(pivot, func(item T) bool {
		first, ok = item, true
		return false
	})
	return first, ok
}

func (t tree[T]) After(pivot T) (first T, ok bool) {
	t.b.Ascend(pivot, func(item T) bool {
		if ok = t.b.Less(pivot, item); ok {
			first = item
		}
		return !ok
	})
	return first, ok
}
