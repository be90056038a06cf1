package ingest

import (
	"cmp"
	"strings"
	"sync"

	"github.com/spexio/spex/internal/ingest/source"
)

// maxSkipped is how many entities with skipped records are known by their ids.
const maxSkipped = 100_000

// An entity is an instance as a stream knows it. Without an id it may be any of the stream.
type entity struct{ stream, id string }

// skipped has the last position at which an entity had a record that Spex did not get. Its instance looks as if the
// entity were gone, but it is not. The zero value is empty, and it is safe for concurrent use.
type skipped struct {
	mu   sync.Mutex // guards last
	last map[entity]source.Position
}

func compare(a, b source.Position) int {
	return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Index, b.Index))
}

// add takes "" for an id that is not known.
func (s *skipped) add(at source.Position, ids ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil || len(s.last) >= maxSkipped {
		named := s.last
		s.last = map[entity]source.Position{}
		for _, at := range named {
			s.raise(at, "")
		}
	}
	for _, id := range ids {
		s.raise(at, strings.Clone(id)) // an id shares the memory of its record
	}
}

func (s *skipped) raise(at source.Position, id string) {
	if e := (entity{at.Stream, id}); compare(at, s.last[e]) >= 0 {
		s.last[e] = at
	}
}

// has reports whether a record with this id shows that its entity is not gone.
func (s *skipped) has(id string, gone source.Gone) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, end := range gone.Before {
		if at, ok := s.last[entity{end.Stream, id}]; ok && compare(at, end) >= 0 {
			return true
		}
	}
	return false
}
