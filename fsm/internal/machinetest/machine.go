package machinetest

import (
	"bytes"
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Machine has the methods of the shard and of the catalog that the helpers need.
type Machine interface {
	Apply(index uint64, data []byte) ([]machine.Result, error)
	Applied() uint64
	Snapshot() machine.Snapshot
	Restore(r io.Reader) error
	StateHash() (uint64, [sha256.Size]byte, error)
}

// SelfChecker is a Machine with invariants that only the tests of its own package can see.
type SelfChecker interface {
	// CheckAfterEntry fails the test if an invariant is broken. EntryLog.Entry calls it after each entry.
	CheckAfterEntry(t testing.TB)
}

// RefusalCounter is a Machine whose state counts refused and repeated commands.
type RefusalCounter interface {
	// HideRefusalCounts takes these counts out of the state until restore is called. Body calls it.
	HideRefusalCounts() (restore func())
}

// Dump returns the bytes of a snapshot of the machine.
func Dump(t testing.TB, m Machine) []byte {
	t.Helper()
	snap := m.Snapshot()
	defer snap.Release()
	var b bytes.Buffer
	if n, err := snap.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("write a snapshot: %d bytes of %d, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// CopyOf returns the bytes of a snapshot, and releases the snapshot.
func CopyOf(t *testing.T, view machine.Snapshot) *bytes.Buffer {
	t.Helper()
	defer view.Release()
	var b bytes.Buffer
	if _, err := view.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return &b
}

// Hash returns the hash of the state of the machine, which must be at its applied index.
func Hash(t testing.TB, m Machine) [sha256.Size]byte {
	t.Helper()
	index, sum, err := m.StateHash()
	if err != nil || index != m.Applied() {
		t.Fatalf("hash at %d of %d: %v", index, m.Applied(), err)
	}
	return sum
}

// Body returns the snapshot of a machine without its header, which changes with every entry. It also leaves out the counts of refusals and
// repetitions, and the missing steps that stand for refused steps. A refused command must not change the body.
func Body(t testing.TB, m Machine) string {
	t.Helper()
	if counter, ok := m.(RefusalCounter); ok {
		restore := counter.HideRefusalCounts()
		defer restore()
	}
	var records []string
	add := func(r *statev1.Record) error {
		if in := r.GetInstance(); in.GetLive() {
			in.Missing = nil
		} else if len(in.GetMissing()) > 0 && len(in.GetLost()) == 0 { // an identifier that has only marks
			return nil
		}
		raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		records = append(records, string(raw))
		return err
	}
	err := snapshot.Read(bytes.NewReader(Dump(t, m)), func(raw []byte) error { return snapshot.Decode(raw, add) })
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(records[1:], "")
}

// CheckArbitraryEntry applies arbitrary bytes as the next entry: they are applied or refused as a whole, and the state can be restored
// afterwards. It is the body of a fuzz target.
func CheckArbitraryEntry(t *testing.T, m Machine, data []byte) {
	before := Hash(t, m)
	if _, err := m.Apply(m.Applied()+1, data); err != nil && Hash(t, m) != before {
		t.Fatalf("an entry that was not applied (%v) changed the state", err)
	}
	if err := m.Restore(bytes.NewReader(Dump(t, m))); err != nil {
		t.Fatalf("the state after an entry cannot be restored: %v", err)
	}
}
