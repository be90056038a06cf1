package machine

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/spexio/spex/fsm/versioned"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Snapshot is an immutable view of a machine's state at one applied index. Taking it is cheap. Writing it may
// run concurrently with further Apply calls.
type Snapshot interface {
	// Index is the applied index of the view.
	Index() uint64
	// WriteTo streams the view: header, records, and a trailer with the count
	// and the checksum of the records.
	WriteTo(w io.Writer) (int64, error)
	// Release releases the view. The caller calls it once, after the last WriteTo.
	Release()
}

// ErrHeader is the error for a snapshot whose header is missing, misplaced or repeated.
var ErrHeader = errors.New("a snapshot must begin with its header, and must have only one")

// HashOf returns the SHA-256 of a snapshot. Replicas with the same state at the same index have the same hash.
func HashOf(s Snapshot) (index uint64, sum [sha256.Size]byte, err error) {
	h := sha256.New()
	if _, err := s.WriteTo(h); err != nil {
		return 0, sum, err
	}
	return s.Index(), [sha256.Size]byte(h.Sum(nil)), nil
}

// CheckReadable returns an error that wraps feature.ErrNewer if this build cannot run the rules of a specification from a snapshot.
func CheckReadable(s *typesv1.Specification) error {
	if what := rules.Unreadable(s.GetRules()...); what != "" {
		return fmt.Errorf("the specification %q has %s that this build does not know: %w", s.GetName(), what, feature.ErrNewer)
	}
	return nil
}

// ItemsPerRecord is how many transitions, steps or remembered requests share one record of a snapshot.
const ItemsPerRecord = 128

// WriteTransitionRecords passes a set of transitions to emit, as snapshot records of up to ItemsPerRecord each. id says which of a model's
// sets it is.
func WriteTransitionRecords(set versioned.Set, id statev1.ModelRecord_Set, emit func(*statev1.Record) error) error {
	record := &statev1.ModelRecord{Set: id}
	flush := func() error {
		if len(record.Transitions) == 0 {
			return nil
		}
		err := emit(&statev1.Record{Kind: &statev1.Record_Model{Model: record}})
		record = &statev1.ModelRecord{Set: id}
		return err
	}
	for v := range set.All() {
		if record.Transitions = append(record.Transitions, v.Proto()); len(record.Transitions) < ItemsPerRecord {
			continue
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return flush()
}
