package kv

import (
	"bytes"
	"errors"
	"sync"

	"github.com/spexio/spex/internal/sys/sorted"
)

// ErrClosed is the error of a store or a view that was closed.
var ErrClosed = errors.New("the store of instances is closed")

// Memory is a Store that lasts as long as its process.
type Memory struct {
	mu sync.RWMutex
	// tree is nil after Close.
	tree sorted.Tree[Pair]
}

// NewMemory returns an empty store.
func NewMemory() *Memory {
	less := func(a, b Pair) bool { return bytes.Compare(a.Key, b.Key) < 0 }
	return &Memory{tree: sorted.New(less)}
}

// Get implements Reader.
func (m *Memory) Get(keys [][]byte, found func(int, []byte)) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.tree == nil {
		return ErrClosed
	}
	for i, key := range keys {
		if p, ok := m.tree.Get(Pair{Key: key}); ok {
			found(i, p.Value)
		}
	}
	return nil
}

// Scan implements Reader.
func (m *Memory) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	switch {
	case m.tree == nil:
		return ErrClosed
	case backward:
		m.tree.Descend(Pair{Key: to}, func(p Pair) bool {
			return bytes.Equal(p.Key, to) || bytes.Compare(p.Key, from) >= 0 && visit(p.Key, p.Value)
		})
	default:
		m.tree.Ascend(Pair{Key: from}, func(p Pair) bool { return bytes.Compare(p.Key, to) < 0 && visit(p.Key, p.Value) })
	}
	return nil
}

// Write implements Store.
func (m *Memory) Write(b Batch) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tree == nil {
		return ErrClosed
	}
	if b.Clear {
		m.tree.Clear()
	}
	for _, p := range b.Pairs {
		if p.Value == nil {
			m.tree.Delete(p)
			continue
		}
		// The pairs of a batch share their memory, which one that stays would keep.
		both := append(append(append(make([]byte, 0, len(p.Key)+len(p.Value)+len(p.Rest)), p.Key...), p.Value...), p.Rest...)
		m.tree.Set(Pair{Key: both[:len(p.Key)], Value: both[len(p.Key):]})
	}
	return nil
}

// Clone returns a store with the same content. It takes constant time.
func (m *Memory) Clone() (*Memory, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tree == nil {
		return nil, ErrClosed
	}
	return &Memory{tree: m.tree.Copy()}, nil
}

// Pin implements Store.
func (m *Memory) Pin() (View, error) {
	view, err := m.Clone()
	if err != nil {
		return nil, err
	}
	return view, nil
}

// Replace implements Store.
func (m *Memory) Replace(fill func(Store) error) (Store, error) {
	next := NewMemory()
	if err := fill(next); err != nil {
		return nil, err
	}
	return next, nil
}

// Close implements Store.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tree = nil
	return nil
}
