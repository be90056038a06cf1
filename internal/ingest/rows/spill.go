package rows

import (
	"encoding/json"
	"iter"
	"maps"
)

// SpillBytes is about how much memory a Spill takes.
const SpillBytes = 16 << 20

// A Spill is a map that moves from memory to a Scratch when it grows large. Its values must survive encoding/json.
type Spill[V any] struct {
	scratch *Scratch
	space   string
	limit   int
	// memory is nil once the entries are in the scratch.
	memory map[string]V
	bytes  int
}

// NewSpill returns an empty map that keeps up to limit bytes in memory.
func NewSpill[V any](s *Scratch, limit int) *Spill[V] {
	return &Spill[V]{scratch: s, space: s.Space(), limit: limit, memory: map[string]V{}}
}

// Set stores a value that refers to so many bytes.
func (s *Spill[V]) Set(key string, v V, size int) {
	const overhead = 200
	if s.memory == nil {
		s.write(key, v)
		s.scratch.Flush()
		return
	}
	s.memory[key] = v
	if s.bytes += len(key) + size + overhead; s.bytes > s.limit {
		for key, v := range s.memory {
			s.write(key, v)
		}
		s.scratch.Flush()
		s.memory = nil
	}
}

func (s *Spill[V]) write(key string, v V) {
	text, err := json.Marshal(v)
	s.scratch.Fail(err)
	s.scratch.Set(s.space+key, string(text))
}

func (s *Spill[V]) decode(text string) (v V) {
	s.scratch.Fail(json.Unmarshal([]byte(text), &v))
	return v
}

// Get returns the value of a key.
func (s *Spill[V]) Get(key string) (v V, found bool) {
	if s.memory != nil {
		v, found = s.memory[key]
	} else if text, ok := s.scratch.Now().Get(s.space + key); ok {
		v, found = s.decode(text), true
	}
	return v, found
}

// All yields the entries in no particular order.
func (s *Spill[V]) All() iter.Seq2[string, V] {
	if s.memory != nil {
		return maps.All(s.memory)
	}
	return func(yield func(string, V) bool) {
		for key, text := range s.scratch.Now().Scan(s.space, "") {
			if !yield(key, s.decode(text)) {
				return
			}
		}
	}
}

// Clear removes all entries.
func (s *Spill[V]) Clear() {
	const small = 64 // clearing a map takes as long as its greatest size
	if s.memory == nil {
		s.scratch.DeleteAll(s.space)
	}
	if s.memory == nil || len(s.memory) > small {
		s.memory = map[string]V{}
	}
	clear(s.memory)
	s.bytes = 0
}
