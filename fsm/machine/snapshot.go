package machine

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Snapshot is an immutable view of a machine's state after one applied log entry. Taking it is cheap. It may be written out while the
// machine applies further entries.
type Snapshot interface {
	// Index returns the index of the last log entry that the snapshot reflects.
	Index() uint64
	// WriteTo writes the snapshot to w: a header, the state as a stream of records, and a trailer with their count and checksum.
	WriteTo(w io.Writer) (int64, error)
	// Release frees what the snapshot holds on to. The caller calls it once, when it has finished writing the snapshot out.
	Release()
}

// ErrHeader is the error for a snapshot of a machine whose header is missing, is not its first record, or is repeated.
var ErrHeader = errors.New("a snapshot must begin with its header, and must have only one")

// HashOf returns the log index of a machine's snapshot, and the SHA-256 of its bytes. Replicas with the same state at the same index have
// the same hash.
func HashOf(s Snapshot) (index uint64, sum [sha256.Size]byte, err error) {
	h := sha256.New()
	if _, err := s.WriteTo(h); err != nil {
		return 0, sum, err
	}
	return s.Index(), [sha256.Size]byte(h.Sum(nil)), nil
}

// CheckReadable checks a specification that is loaded from a machine's snapshot. If its rules use something that only a newer release
// knows, it returns an error that wraps feature.ErrNewer.
func CheckReadable(s *typesv1.Specification) error {
	if what := rules.Unreadable(s.GetRules()...); what != "" {
		return fmt.Errorf("the specification %q has %s that this build does not know: %w", s.GetName(), what, feature.ErrNewer)
	}
	return nil
}

// ItemsPerRecord is how many transitions, steps or remembered request ids are written as one record of a machine's snapshot. A longer list
// is spread over several records, so that none gets large.
const ItemsPerRecord = 128

// WriteTransitionRecords writes a set of transitions to a machine's snapshot: it passes them to the function emit, in records of up to
// ItemsPerRecord each. id says what the set is to its model, such as the model's own transitions or its pending deviations.
func WriteTransitionRecords(set VersionedSet, id statev1.ModelRecord_Set, emit func(*statev1.Record) error) error {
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
