package local

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/filesys"
)

// pebbleFormat is the format of the files. Pebble converts a store to it on opening, permanently. So it must
// not follow Pebble's newest format: after an update of Pebble, the previous release could not open the store.
const pebbleFormat = pebble.FormatValueSeparation

// target names the machine that an entry or a snapshot belongs to.
type target byte

const (
	toCatalog target = 'c'
	toShard   target = 's'
)

// storage keeps the log of commands, and snapshots of the machines.
type storage interface {
	// append adds the next entry. With sync the entry is on disk when append returns, and
	// so is everything before it.
	append(index uint64, to target, entry []byte, sync bool) error
	// load passes the newest snapshot to restore, if there is one, and the entries after
	// it to replay, in order. It returns the index of the last entry.
	load(restore func(to target, r io.Reader) error, replay func(index uint64, to target, entry []byte) error) (last uint64, err error)
	// snapshot stores a view of the catalog and a checkpoint of the shard, which replace the
	// log up to index. The shard's last entry up to there has the index applied. It may run
	// concurrently with append.
	snapshot(index uint64, catalog machine.Snapshot, applied uint64) error
	// state returns the shard on disk, at its last checkpoint, or nil if there is no disk.
	state() *diskstate.Machine
	// identity returns the identity of the stored state, which never changes.
	identity() (identity, error)
	close() error
}

// identity is random: two directories have the same identity only if one is a copy of the
// other.
type identity [8]byte

func newIdentity() (id identity) {
	_, _ = rand.Read(id[:]) // rand.Read never fails
	return id
}

// memory is the storage of a manager without a directory.
type memory struct{}

func (memory) append(uint64, target, []byte, bool) error { return nil }
func (memory) load(func(target, io.Reader) error, func(uint64, target, []byte) error) (uint64, error) {
	return 0, nil
}
func (memory) snapshot(uint64, machine.Snapshot, uint64) error { return nil }
func (memory) state() *diskstate.Machine                       { return nil }
func (memory) identity() (identity, error)                     { return newIdentity(), nil }
func (memory) close() error                                    { return nil }

// The first byte of a key states what the value is. 'v' is the format. 'i' is the
// identity, which a directory of an earlier build gets when it is opened. 'l', with an
// index, is an entry of the log. 'm' is the index of the newest snapshot. 's', with an
// index, a target and a number, is a chunk of a snapshot. Pebble frames and checksums what
// it stores.
const (
	// In format 1, a snapshot has the whole shard. In format 2, it has a marker for the state in
	// stateDir. A directory goes to format 2 with its next snapshot.
	firstFormat, formatVersion = 1, 2
	snapshotChunk              = 1 << 20
	// marker is the name of the file that marks a directory as that of an in-process manager.
	// A new directory gets the file before Pebble creates the store in it. A directory of an
	// earlier build gets the file when it is next opened.
	marker = "SPEX-LOCAL"
)

var errForeign = errors.New("the directory is neither empty nor that of an in-process Spex manager: give an empty one")

// disk keeps the log and the snapshots in one Pebble store, and the shard in another.
type disk struct {
	shard  *diskstate.Machine
	stores *pebblekv.Shared
	db     *pebble.DB
	lock   *pebble.Lock
	// broken is set once Pebble has failed fatally. Its locks are then in an unknown
	// state, and closing it could wait forever.
	broken atomic.Bool
}

func openDisk(dir string, log *slog.Logger) (_ *disk, err error) {
	d := &disk{}
	defer d.recover(&err)
	if err := filesys.OpenFiles().Check(1); err != nil {
		return nil, err
	}
	marked, err := claim(dir)
	if err != nil {
		return nil, err
	}
	// openDisk locks the directory itself, because Pebble leaks a goroutine when it fails
	// to get the lock.
	if d.lock, err = pebble.LockDirectory(dir, vfs.Default); err != nil {
		return nil, fmt.Errorf("another process may have the directory open: %w", err)
	}
	cache := pebble.NewCache(2 << 20) // the log is read only by Open
	defer cache.Unref()
	opts := pebble.Options{Cache: cache, FormatMajorVersion: pebbleFormat, MemTableSize: 8 << 20, Logger: logger{log}, Lock: d.lock}
	opts.FS, opts.MaxOpenFiles = filesys.Tolerant(vfs.Default), filesys.OpenFiles().LogTables()
	if !marked {
		err = adopt(dir, opts)
	}
	if err == nil {
		d.db, err = pebble.Open(dir, &opts)
	}
	if err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	v, err := d.get([]byte{'v'})
	switch {
	case err == nil && v == nil:
		err = d.db.Set([]byte{'v'}, []byte{formatVersion}, pebble.Sync)
	case err == nil && (len(v) != 1 || v[0] < firstFormat || v[0] > formatVersion):
		err = fmt.Errorf("the directory has the format %v, but this release reads only those up to %d: use the release that wrote the directory", v, formatVersion)
	}
	if err == nil {
		err = d.openState(dir, log)
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// claim creates a directory if necessary and checks that this package may use it. It
// changes nothing in a directory of another program. A directory with a store but no
// marker may be from an earlier build: adopt finds out.
func claim(dir string) (marked bool, err error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return false, errors.New("the path is a file: give a directory")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return false, err
	}
	names, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(names, func(f os.DirEntry) bool { return f.Name() == marker }) {
		return true, nil
	}
	if len(names) == 0 {
		return true, mark(dir)
	}
	if store, err := pebble.Peek(dir, vfs.Default); filesys.Shortage(err) {
		return false, err
	} else if err != nil || !store.Exists {
		return false, errForeign
	}
	return false, nil
}

func mark(dir string) error {
	return os.WriteFile(filepath.Join(dir, marker), []byte("This is the state of a Spex manager in process, for it alone.\n"), 0o644)
}

// adopt marks a directory of an earlier build. It recognizes such a directory by the store
// in it.
func adopt(dir string, opts pebble.Options) error {
	opts.ReadOnly = true
	db, err := pebble.Open(dir, &opts)
	if err != nil {
		return err
	}
	v, err := (&disk{db: db}).get([]byte{'v'})
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	if len(v) != 1 {
		return errForeign
	}
	return mark(dir)
}

// recover turns a fatal failure of Pebble in the middle of a call into an error. It must
// be deferred.
func (d *disk) recover(err *error) {
	if r := recover(); r != nil {
		f, ok := r.(fatal)
		if !ok {
			panic(r)
		}
		d.broken.Store(true)
		*err = f.err
	}
}

func (d *disk) get(key []byte) ([]byte, error) {
	v, closer, err := d.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, v...), closer.Close()
}

func logKey(index uint64) []byte { return binary.BigEndian.AppendUint64([]byte{'l'}, index) }

func snapshotKey(index uint64, to target, chunk uint32) []byte {
	return binary.BigEndian.AppendUint32(append(binary.BigEndian.AppendUint64([]byte{'s'}, index), byte(to)), chunk)
}

func (d *disk) append(index uint64, to target, entry []byte, sync bool) (err error) {
	defer d.recover(&err)
	return d.db.Set(logKey(index), append([]byte{byte(to)}, entry...), &pebble.WriteOptions{Sync: sync})
}

func (d *disk) load(restore func(target, io.Reader) error, replay func(uint64, target, []byte) error) (last uint64, err error) {
	defer d.recover(&err)
	m, err := d.get([]byte{'m'})
	if err != nil {
		return 0, err
	}
	var from uint64
	if m != nil {
		if len(m) != 8 {
			return 0, errors.New("the index of the newest snapshot is damaged")
		}
		from = binary.BigEndian.Uint64(m)
		for _, to := range []target{toCatalog, toShard} {
			if err := restore(to, &snapshotReader{d: d, index: from, to: to}); err != nil {
				return 0, err
			}
		}
	}
	it, err := d.db.NewIter(&pebble.IterOptions{LowerBound: logKey(from + 1), UpperBound: []byte{'l' + 1}})
	if err != nil {
		return 0, err
	}
	want := from + 1
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		index, value := binary.BigEndian.Uint64(it.Key()[1:]), it.Value()
		if index != want || len(value) == 0 {
			err = fmt.Errorf("the log is damaged: it continues with entry %d instead of entry %d", index, want)
			break
		}
		err = replay(index, target(value[0]), append([]byte{}, value[1:]...))
		want++
	}
	return want - 1, errors.Join(err, it.Error(), it.Close())
}

// snapshotReader reads the chunks of one view.
type snapshotReader struct {
	d     *disk
	index uint64
	to    target
	next  uint32
	buf   []byte
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	if len(r.buf) == 0 {
		chunk, err := r.d.get(snapshotKey(r.index, r.to, r.next))
		if err != nil {
			return 0, err
		}
		if chunk == nil {
			return 0, io.EOF // the trailer of a snapshot shows whether something is missing
		}
		r.next++
		r.buf = chunk
	}
	n := copy(p, r.buf)
	r.buf = r.buf[n:]
	return n, nil
}

// snapshotWriter stores the chunks of one view without syncing them.
type snapshotWriter struct {
	d     *disk
	index uint64
	to    target
	next  uint32
	buf   []byte
}

func (w *snapshotWriter) Write(p []byte) (int, error) {
	w.buf = append(w.buf, p...)
	for len(w.buf) >= snapshotChunk {
		if err := w.store(w.buf[:snapshotChunk]); err != nil {
			return 0, err
		}
		w.buf = append([]byte{}, w.buf[snapshotChunk:]...)
	}
	return len(p), nil
}

func (w *snapshotWriter) store(chunk []byte) error {
	w.next++
	return w.d.db.Set(snapshotKey(w.index, w.to, w.next-1), chunk, pebble.NoSync)
}

func (d *disk) snapshot(index uint64, catalog machine.Snapshot, applied uint64) (err error) {
	defer d.recover(&err)
	if err := d.shard.Checkpoint(context.Background()); err != nil {
		return err
	}
	for to, content := range map[target]io.WriterTo{toCatalog: catalog, toShard: bytes.NewReader(diskstate.Marker(applied))} {
		w := &snapshotWriter{d: d, index: index, to: to}
		if _, err := content.WriteTo(w); err != nil {
			return err
		}
		if err := w.store(w.buf); err != nil {
			return err
		}
	}
	// Pebble writes its log in order: once the index of the newest snapshot is on disk,
	// all its chunks are.
	b := d.db.NewBatch()
	err = errors.Join(
		b.Set([]byte{'v'}, []byte{formatVersion}, nil),
		b.Set([]byte{'m'}, binary.BigEndian.AppendUint64(nil, index), nil),
		b.DeleteRange(logKey(0), logKey(index+1), nil),
		b.DeleteRange(snapshotKey(0, 0, 0), snapshotKey(index, 0, 0), nil),
	)
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	return errors.Join(err, b.Close())
}

func (d *disk) identity() (id identity, err error) {
	defer d.recover(&err)
	v, err := d.get([]byte{'i'})
	if err != nil {
		return id, err
	}
	if v == nil {
		id = newIdentity()
		return id, d.db.Set([]byte{'i'}, id[:], pebble.Sync)
	}
	if len(v) != len(id) {
		return id, errors.New("the identity of the directory is damaged")
	}
	return identity(v), nil
}

func (d *disk) close() (err error) {
	defer d.recover(&err)
	if err = d.closeState(); d.broken.Load() {
		return err
	}
	return errors.Join(err, d.db.Close(), d.lock.Close())
}

// logger passes on Pebble's log lines. Only errors matter, so all other lines get the level
// Debug.
type logger struct{ log *slog.Logger }

type fatal struct{ err error }

func (l logger) Infof(format string, args ...any)  { l.log.Debug(fmt.Sprintf(format, args...)) }
func (l logger) Errorf(format string, args ...any) { l.log.Error(fmt.Sprintf(format, args...)) }

// Fatalf must not return into Pebble, which cannot continue. Its panic becomes the error
// of the call in which Pebble failed.
func (l logger) Fatalf(format string, args ...any) {
	panic(fatal{fmt.Errorf("pebble: "+format, args...)})
}
