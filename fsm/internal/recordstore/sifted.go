package recordstore

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// SiftOutcome is what a search by metadata makes of a stored record. The zero value means that the search has yet to read the record.
type SiftOutcome uint8

const (
	Unselected SiftOutcome = 1 << iota // the search does not select the record's bucket
	FailsTest                          // the metadata fails a test
	LacksKey                           // the metadata passes all tests, but lacks the key of one
	mayMatch                           // only the whole record can tell
)

const (
	// maxSiftedStores is how many different searches a shard remembers.
	maxSiftedStores = 4
	// A SiftedStore has cellsPerRecord cells of one byte for each stored record, but at most maxCells.
	cellsPerRecord, maxCells = 8, 4 << 20
)

// SiftedStores has the SiftedStore of each of a shard's latest searches by metadata. It is valid until the stored records change, and
// safe for concurrent use.
type SiftedStores struct {
	mu sync.Mutex // guards latest
	// latest has the most recently used at its end.
	latest []*SiftedStore
}

// For returns the SiftedStore of the searches that select these buckets and have these tests, or nil if there is none and create is not
// set. The tests must be the very same slice, and not empty. Neither argument may change afterwards.
func (s *SiftedStores) For(selected map[uint32]*IndexBucket, tests []sieve.Test, create bool) *SiftedStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.latest, func(o *SiftedStore) bool {
		return &o.tests[0] == &tests[0] && len(o.tests) == len(tests) && maps.Equal(o.selected, selected)
	})
	var found *SiftedStore
	switch {
	case i >= 0:
		found = s.latest[i]
		s.latest = slices.Delete(s.latest, i, i+1)
	case create:
		found = &SiftedStore{selected: selected, tests: tests}
		s.latest = slices.Delete(s.latest, 0, max(0, len(s.latest)+1-maxSiftedStores))
	default:
		return nil
	}
	s.latest = append(s.latest, found)
	return found
}

// SiftedStore remembers which stored records of a namespace a search by metadata rules out. A search in an order of time gets its ids from
// an index, and a look-up by id costs many times as much as a record of a walk. So a search for the few orders of one customer walks
// through the store once, and each of its pages then looks up only what the walk has not ruled out.
//
// The outcomes are in a table by the hash of the id. Records that share a cell and differ in their outcomes are looked up, so a collision
// costs time and changes no result. It is safe for concurrent use.
type SiftedStore struct {
	selected map[uint32]*IndexBucket
	tests    []sieve.Test

	mu sync.Mutex // guards the fields below, and is held during a walk
	// cells has the union of the outcomes of the records whose ids are less than next, or of all records if complete is set.
	cells    []SiftOutcome
	next     string
	complete bool
}

// Outcomes returns the outcome of the stored record at each cursor.
func (s *SiftedStore) Outcomes(cursors []ListCursor) []SiftOutcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	outcomes := make([]SiftOutcome, len(cursors))
	for i, c := range cursors {
		if !s.complete && c.ID >= s.next {
			continue
		}
		if o := *s.cellLocked(c.ID); o == Unselected || o == FailsTest || o == LacksKey {
			outcomes[i] = o
		}
	}
	return outcomes
}

// Complete reports whether the walk has reached the end of the namespace.
func (s *SiftedStore) Complete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.complete
}

// Walk goes on through the records of the namespace, for about so many bytes. The caller defers CatchMalformed.
func (s *SiftedStore) Walk(metadata *StoreMetadata, store kv.Reader, namespace string, bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.complete {
		return nil
	}
	if s.cells == nil {
		records := 1
		for _, c := range metadata.Buckets {
			records += c.Count
		}
		s.cells = make([]SiftOutcome, min(records*cellsPerRecord, maxCells))
	}
	from := AppendRecordKey(nil, machine.Key{Namespace: namespace, ID: s.next})
	to := KeyAfterPrefix(AppendRecordKey(nil, machine.Key{Namespace: namespace}))
	more := false
	err := metadata.ScanRecords(store, from, to, func(key machine.Key, value []byte) bool {
		s.next, more = key.ID, bytes <= 0
		if !more {
			*s.cellLocked(key.ID) |= s.outcomeOf(value)
			bytes -= len(value)
		}
		return !more
	})
	s.complete = err == nil && !more
	return err
}

func (s *SiftedStore) cellLocked(id string) *SiftOutcome {
	return &s.cells[SampleHashOf(id)%int64(len(s.cells))]
}

// outcomeOf returns the outcome of the value under which a record is stored.
func (s *SiftedStore) outcomeOf(value []byte) SiftOutcome {
	number, _ := binary.Uvarint(value)
	bucket := s.selected[uint32(number)]
	if bucket == nil {
		return Unselected
	}
	if bucket.Flags.Has(IsCatchAll) { // the record's state decides whether the search selects it
		return mayMatch
	}
	entry := CacheEntry{Packed: StoredRecordOf(value).Packed}
	switch fails, lacksKey := entry.TestMeta(s.tests); {
	case fails:
		return FailsTest
	case lacksKey:
		return LacksKey
	}
	return mayMatch
}
