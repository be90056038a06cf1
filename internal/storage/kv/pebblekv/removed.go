package pebblekv

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv"
)

// removedKey has Store.Removed as of the last batch.
var removedKey = []byte{ownKind, 's'}

var _ kv.Reclaimer = (*Store)(nil)

// NoteRemoved implements kv.Reclaimer. The next batch makes the note durable.
func (s *Store) NoteRemoved(bytes int) { s.removed.Add(int64(bytes)) }

// Removed returns about how many bytes were removed, before compression, and not reported to Reclaimed. Compactions may have
// cleared some of them already. It does not wait.
func (s *Store) Removed() int64 { return s.removed.Load() }

// Reclaimed durably takes bytes off Removed, after a Purge has cleared them.
func (s *Store) Reclaimed(bytes int64) error {
	return s.call(func() error {
		return s.exclusively(func() error {
			bytes = min(bytes, s.Removed()) // two purges may have cleared the same
			if d, left := s.db.Load(), s.Removed()-bytes; d != nil && left != d.removed.Load() {
				if err := d.ingest(pebble.KeyRange{}, ownTable(d.removals, left)); err != nil {
					return err
				}
				d.removed.Store(left)
			}
			s.removed.Add(-bytes)
			return nil
		})
	})
}

// ownTable has what the store knows about the removals from its files.
func ownTable(r removals, removed int64) table {
	return tableOf(r.pair(), kv.Pair{Key: removedKey, Value: binary.AppendVarint(nil, removed)})
}

// loadRemoved reads removedKey, after loadRemovals.
func (d *database) loadRemoved() error {
	value, closer, err := d.pebble.Get(removedKey)
	if errors.Is(err, pebble.ErrNotFound) {
		d.removed.Store(int64(len(d.removals))) // an earlier release has removed keys of unknown size
		return nil
	}
	if err != nil {
		return err
	}
	removed, _ := binary.Varint(value)
	d.removed.Store(removed)
	return closer.Close()
}
