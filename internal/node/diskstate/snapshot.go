package diskstate

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/sys/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A marker is a snapshot that stands for the state on disk: markerMagic, and the index that the state has at least, in 8
// bytes, big endian. A release that keeps its instances in memory refuses it.
const (
	markerMagic = "spexdisk\x01"
	// MarkerBytes is the size of a marker. Every full snapshot is larger.
	MarkerBytes = len(markerMagic) + 8
)

// TrailingEntries is the least number of entries that the log of a replica keeps although a snapshot covers them.
const TrailingEntries = 128

// HeaderBytes is more than the first record of a full snapshot takes.
const HeaderBytes = 64 << 10

// Marker returns the snapshot that stands for a checkpoint at or after an index. Store it only when that checkpoint is
// durable.
func Marker(applied uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(markerMagic), applied)
}

// Marker returns the marker for the present state. It returns nil while the shard is below feature.Disk, where its
// snapshots are full ones.
func (m *Machine) Marker() []byte {
	if m.shard.Level() < feature.Disk {
		return nil
	}
	return Marker(m.shard.Applied())
}

// Restore brings the state up to a snapshot, and never takes it back. It reads a full snapshot only if the state is
// older. A state that is older than a marker has lost data: the error is ErrDamaged.
func (m *Machine) Restore(r io.Reader) error {
	in := bufio.NewReaderSize(r, HeaderBytes)
	start, err := in.Peek(HeaderBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the snapshot: %w", err)
	}
	if index, ok := bytes.CutPrefix(start, []byte(markerMagic)); ok && len(start) == MarkerBytes {
		if applied, want := m.shard.Applied(), binary.BigEndian.Uint64(index); applied < want {
			return m.errorOf(ErrDamaged, fmt.Errorf("it ends at entry %d, but had entry %d: it was deleted, or replaced by an older copy", applied, want))
		}
	} else if !m.has(headerOf(bytes.NewReader(start))) {
		if err := m.load(in); err != nil {
			return err
		}
	}
	return m.after()
}

// load replaces the state by that of a full snapshot.
func (m *Machine) load(r io.Reader) error {
	in, began := &interruptible{r: r, check: m.opts.Interrupt}, time.Now()
	err := m.shard.Restore(in)
	m.store.Store(m.shard.Store().(*pebblekv.Store))
	select {
	case <-m.closing: // Close may have had the old store
		err = errors.Join(err, m.store.Load().Close())
	default:
	}
	m.replaced.Set()
	m.filling.Set()
	switch {
	case in.err != nil:
		return m.errorOf(ErrUnavailable, in.err)
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return m.errorOf(ErrUnavailable, fmt.Errorf("its disk is full: %w", err))
	case errors.As(err, new(syscall.Errno)) || errors.Is(err, pebblekv.ErrDamaged): // of the new store: the old one is as it was
		return m.errorOf(ErrUnavailable, err)
	case err != nil:
		return err
	}
	m.opts.Logger.Info("the replica has loaded a copy of its state", "index", m.Applied(), "bytes", m.Bytes(), "took", time.Since(began).Round(time.Millisecond))
	failpoint.Hit("diskstate/snapshot-loaded")
	return nil
}

// interruptible reads from r until check, which may be nil, has returned an error.
type interruptible struct {
	r     io.Reader
	check func() error
	err   error
}

func (i *interruptible) Read(p []byte) (int, error) {
	if i.err == nil && i.check != nil {
		i.err = i.check()
	}
	if i.err != nil {
		return 0, i.err
	}
	return i.r.Read(p)
}

// Converts reports whether a full snapshot is from before feature.Disk, and Restore would load it. It reads only its
// beginning.
func (m *Machine) Converts(full io.Reader) bool {
	h := headerOf(full)
	return h.level < feature.Disk && !m.has(h)
}

// header is what the first record of a full snapshot says. It is zero if there is no such record.
type header struct {
	applied uint64
	level   uint32
	splits  []*statev1.Split
}

// SplitsOf returns the splits in which a shard has given slots away, from the first HeaderBytes of its full snapshot.
func SplitsOf(start []byte) []*statev1.Split { return headerOf(bytes.NewReader(start)).splits }

func (m *Machine) has(h header) bool { return h.applied > 0 && h.applied <= m.shard.Applied() }

func headerOf(full io.Reader) (h header) {
	// The error is io.EOF from here, or one that the reader of the whole snapshot meets too.
	_ = snapshot.Read(full, func(raw []byte) error {
		return errors.Join(io.EOF, snapshot.Decode(raw, func(r *statev1.Record) error {
			h = header{r.GetShardHeader().GetAppliedIndex(), r.GetShardHeader().GetFeatureLevel(), r.GetShardHeader().GetSplits()}
			return nil
		}))
	})
	return h
}
