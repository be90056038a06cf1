package diskstate

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/sys/bug"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The tests of package shard run this package under Raft, with power losses and stalled disks.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func options(t *testing.T) Options {
	stores := pebblekv.NewShared(pebblekv.Options{CacheBytes: 1 << 20})
	t.Cleanup(stores.Close)
	return Options{Stores: stores, Dir: filepath.Join(t.TempDir(), "state"), Owner: "first", CacheBytes: 1 << 20}
}

// use opens a machine, and closes it after f.
func use(t *testing.T, o Options, f func(*Machine)) {
	t.Helper()
	m, err := Open(o)
	must(t, err)
	defer func() { must(t, m.Close(t.Context())) }()
	f(m)
}

func apply(t *testing.T, m *Machine, index uint64, level uint32) {
	t.Helper()
	entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: level, Commands: []*statev1.Command{{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: 1}}}}})
	must(t, err)
	_, err = m.Apply(index, entry)
	must(t, err)
}

func TestADirectoryHasOneOwner(t *testing.T) {
	o := options(t)
	use(t, o, func(*Machine) {})
	if _, err := os.Stat(o.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an empty shard has a directory: %v", err)
	}
	second := o
	second.Owner, second.Dir = "second", o.Dir+"-clone"
	use(t, o, func(m *Machine) {
		apply(t, m, 5, feature.Disk)
		must(t, m.Checkpoint(t.Context()))
		must(t, m.CloneTo(second.Dir))
	})
	use(t, second, func(m *Machine) {
		if m.Applied() != 5 {
			t.Errorf("the clone is at entry %d, want 5", m.Applied())
		}
	})
	o.Dir = second.Dir
	if _, err := Open(o); !errors.Is(err, ErrDamaged) {
		t.Errorf("the directory of another owner: %v", err)
	}
	must(t, Discard(o.Dir))
	use(t, o, func(m *Machine) {
		if m.Applied() != 0 {
			t.Errorf("a discarded state is at entry %d", m.Applied())
		}
	})
}

func TestRestoreNeverTakesTheStateBack(t *testing.T) {
	var full bytes.Buffer
	use(t, options(t), func(m *Machine) {
		apply(t, m, 5, feature.Disk-1)
		if m.Marker() != nil {
			t.Error("there is a marker while earlier releases may come back")
		}
		view := m.Snapshot()
		defer view.Release()
		_, err := view.WriteTo(&full)
		must(t, err)
	})
	o, noRoom := options(t), errors.New("no room")
	o.Interrupt = func() error { return noRoom }
	use(t, o, func(m *Machine) {
		if err := m.Restore(bytes.NewReader(full.Bytes())); !errors.Is(err, noRoom) || !errors.Is(err, ErrUnavailable) || !m.Converts(bytes.NewReader(full.Bytes())) {
			t.Errorf("an interrupted restore: %v, at entry %d", err, m.Applied())
		}
	})
	use(t, options(t), func(m *Machine) {
		if err := m.Restore(bytes.NewReader(full.Bytes()[:full.Len()-1])); !errors.Is(err, snapshot.ErrDamaged) || m.Applied() != 0 {
			t.Errorf("a cut snapshot: %v, at entry %d", err, m.Applied())
		}
		must(t, m.Restore(bytes.NewReader(full.Bytes())))
		apply(t, m, 6, feature.Disk)
		for _, older := range [][]byte{full.Bytes(), Marker(5), m.Marker()} {
			if err := m.Restore(bytes.NewReader(older)); err != nil || m.Applied() != 6 {
				t.Errorf("%.20q: %v, at entry %d", older, err, m.Applied())
			}
		}
		if err := m.Restore(bytes.NewReader(Marker(7))); !errors.Is(err, ErrDamaged) {
			t.Errorf("a marker after the state: %v", err)
		}
	})
}

// The owner deletes a damaged directory, so nothing else may be called damage.
func TestOnlyWrongBytesAreDamage(t *testing.T) {
	for cause, want := range map[error]error{
		pebblekv.ErrDamaged: ErrDamaged,
		snapshot.ErrDamaged: ErrDamaged,
		syscall.EMFILE:      ErrUnavailable,
		feature.ErrNewer:    ErrUnavailable,
		bug.Err:             bug.Err,
	} {
		use(t, options(t), func(m *Machine) {
			m.fail(fmt.Errorf("read: %w", cause))
			for _, kind := range []error{ErrDamaged, ErrUnavailable, bug.Err} {
				if errors.Is(m.Err(), kind) != (kind == want) {
					t.Errorf("%q became %q, want only %q", cause, m.Err(), want)
				}
			}
		})
	}
}
