package pebblekv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/filesys"
)

const (
	// ownKind is the first byte of the keys of this package.
	ownKind = 0xff
	// ownTableBytes is the size from which a kind gets a table of its own. Pebble puts a table that overlaps nothing into
	// the last level, which spares a restore all compactions of records. But there it would never merge small ones.
	ownTableBytes = 1 << 20
)

// awaitCompactions waits while level 0 is too deep. A batch that removes something does not wait for compactions that lack
// room: with it they need less.
func (d *database) awaitCompactions(removes bool) error {
	for {
		d.mu.Lock()
		compacted, short := d.compacted, filesys.Shortage(d.compactErr)
		d.mu.Unlock()
		if d.Err() != nil || removes && short || d.depth() < stallDepth {
			return d.Err()
		}
		if err := d.flattenStaircase(); err != nil {
			return d.judge(err)
		}
		began := time.Now()
		select {
		case <-compacted:
		case <-d.Failed():
		case <-d.open.Done():
			return kv.ErrClosed
		}
		d.shared.waited.Add(int64(time.Since(began)))
		d.mu.Lock()
		err := d.compactErr
		d.mu.Unlock()
		if err != nil && !(removes && filesys.Shortage(err)) {
			return d.judge(fmt.Errorf("compact: %w", err))
		}
	}
}

// compactAround has the tables with a key compacted in the background.
func (d *database) compactAround(key []byte) {
	if !d.background.enter() {
		return
	}
	from, to := bytes.Clone(key), successor(key)
	go func() {
		defer d.background.leave()
		_ = d.pebble.Compact(d.open, from, to, false) // backgroundError hears of a failure
	}()
}

// write applies a batch, and stores Store.Removed with it. The caller is the only writer.
func (d *database) write(b kv.Batch, removed int64) error {
	for i, p := range b.Pairs {
		if len(p.Key) == 0 || p.Key[0] == ownKind || i > 0 && bytes.Compare(b.Pairs[i-1].Key, p.Key) >= 0 {
			return fmt.Errorf("key %d of a batch is empty, reserved or out of order", i)
		}
	}
	var tables []table
	// The tables within drop are deleted at once, without a compaction.
	var drop pebble.KeyRange
	pairs := b.Pairs
	if len(pairs) > 0 && string(pairs[0].Key) == kv.Head {
		drop = pebble.KeyRange{Start: []byte(kv.Head), End: []byte(kv.Head + "\x00")}
		tables, pairs = append(tables, tableOf(pairs[0])), pairs[1:]
	}
	if b.Clear {
		drop = pebble.KeyRange{Start: []byte(kv.Head), End: []byte{ownKind}}
	}
	for _, part := range divide(pairs) {
		tables = append(tables, tableOf(part...))
	}
	removals, changed := d.removals.with(pairs)
	if changed || removed != d.removed.Load() {
		tables = append(tables, ownTable(removals, removed))
	}
	if err := d.ingest(drop, tables...); err != nil {
		return err
	}
	d.dropEarlierVersions(pairs)
	d.removals = removals
	d.removed.Store(removed)
	d.duringPurge, _ = d.duringPurge.with(pairs)
	d.shared.writes.Add(1)
	return nil
}

// divide returns the pairs of each table: a large kind, or small ones that are neighbours.
func divide(pairs []kv.Pair) (parts [][]kv.Pair) {
	small := 0 // pairs[:small] are of small kinds
	for small < len(pairs) {
		rest := pairs[small:]
		n := sort.Search(len(rest), func(i int) bool { return rest[i].Key[0] != rest[0].Key[0] })
		size := 0
		for _, p := range rest[:n] {
			size += len(p.Key) + len(p.Value) + len(p.Rest)
		}
		if size < ownTableBytes {
			small += n
			continue
		}
		if small > 0 {
			parts = append(parts, pairs[:small])
		}
		parts, pairs, small = append(parts, rest[:n]), rest[n:], 0
	}
	if small > 0 {
		parts = append(parts, pairs)
	}
	return parts
}

// table writes the content of one table.
type table func(*sstable.Writer) error

func tableOf(pairs ...kv.Pair) table {
	return func(w *sstable.Writer) (err error) {
		var value []byte
		for i := 0; i < len(pairs) && err == nil; i++ {
			switch p := pairs[i]; {
			case p.Value == nil:
				err = w.Delete(p.Key)
			case p.Rest == "":
				err = w.Set(p.Key, p.Value)
			default:
				value = append(append(value[:0], p.Value...), p.Rest...)
				err = w.Set(p.Key, value)
			}
		}
		return err
	}
}

// ingest drops a range of keys, if it is valid, and adds tables, in one durable change. The caller is the only writer.
func (d *database) ingest(drop pebble.KeyRange, tables ...table) (err error) {
	defer d.shared.ingests.leave(d.shared.ingests.enter(d.shared))
	files := d.shared.fs
	var paths []string
	defer func() {
		if err != nil {
			for _, path := range paths {
				_ = files.Remove(path) // Pebble removes files with such names on opening
			}
		}
	}()
	var size int64
	for i, fill := range tables {
		paths = append(paths, files.PathJoin(d.path, fmt.Sprintf("temporary.%06d.dbtmp", i)))
		n, err := d.writeTable(paths[i], fill)
		if err != nil {
			return d.plain(err)
		}
		size += n
	}
	switch ctx := context.Background(); {
	case !drop.Valid():
		err = d.pebble.Ingest(ctx, paths)
	case len(paths) == 0:
		err = d.pebble.Excise(ctx, drop)
	default:
		_, err = d.pebble.IngestAndExcise(ctx, paths, nil, nil, drop)
	}
	d.iterators.reset()
	if err = d.judge(err); err == nil {
		d.shared.written.Add(size)
		d.depth()
	}
	return err
}

func (d *database) writeTable(path string, fill table) (size int64, err error) {
	f, err := d.shared.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(newTableFile(f, d.health, nil)), d.opts.MakeWriterOptions(0, d.pebble.TableFormat()))
	err = fill(w)
	if err = errors.Join(err, w.Close()); err != nil {
		return 0, err
	}
	meta, err := w.Metadata()
	if err != nil {
		return 0, err
	}
	return int64(meta.Size), nil
}
