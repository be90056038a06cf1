package postgres

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/ingest/source"
)

// A memo is what a mapping remembers of one database. Spex keeps it as JSON, so the names of the fields must stay.
//
// The memo defines the positions. A table keeps the name of its stream when it is replaced or upgraded, and Lift covers a
// database that goes back. So positions only grow, and the shards notice neither event.
type memo struct {
	// Run stands for the process that wrote it.
	Run string
	// System, Database, Version and Xid are those of the server at the last start. Former has its systems before pg_upgrade.
	System   string
	Database uint32
	Version  int
	Xid      uint32
	Former   []string `json:",omitempty"`
	// Canonical is that of speller.
	Canonical bool `json:",omitempty"`

	// Timeline is the server's. Lift is added to it in positions, so that these grow when a database goes back.
	Timeline, Lift uint64
	// Since is where the WAL ended before the slot was made, and Read is past all that was handed over. Last is the last transaction.
	Since, Read pglogrepl.LSN
	Last        witness
	// Open is set while more may have been read. Guarded is set if the server sent only what its standbys had.
	Open, Guarded bool
	// TookWrites is set once the database was seen without being read-only by default.
	TookWrites bool `json:",omitempty"`

	outline
	// Seen is a place in the WAL before which the outline held. Mapping is the checksum of the mapping that went with it.
	Seen    pglogrepl.LSN
	Mapping uint32
	// Gap is replaced, and never changed.
	Gap *openGap `json:",omitempty"`
	// NarrowKeys is set if rows count under keys without spare columns. Releases up to 7fc1694 have stored the whole keys.
	NarrowKeys bool `json:",omitempty"`
	// Thinned has the streams of the tables that have lost a partition with rows.
	Thinned []string `json:",omitempty"`
	// Census is never behind the slot.
	Census census
	// Compared is when the last comparison that was due has ended, and ComparedBy is its Run.
	Compared   time.Time `json:",omitzero"`
	ComparedBy string    `json:",omitempty"`
	// Whole is set once the existing rows were read to the end.
	Whole bool
	// Seeding has the seeds for which the reading of the existing rows has begun, and Seeds those for which it has ended.
	Seeding, Seeds []uint32 `json:",omitempty"`
}

// A witness is a transaction that no other history has at its place.
type witness struct {
	LSN pglogrepl.LSN
	// Time is that of the commit, in Unix microseconds.
	Time int64
}

// A keeper has the memo of a session. It is safe for concurrent use. It is nil if Spex keeps no memos.
type keeper struct {
	store source.Memory
	// key is SYSTEM:DATABASE as the mapping first found them, and so a part of the names of its streams.
	key string

	saving sync.Mutex // guards revision and saved; it is taken before mu
	// revision counts the sessions in its upper half, so that a copy which has lost its turn can replace nothing.
	revision uint64
	saved    []byte

	mu   sync.Mutex // guards the fields below; the slices of memo are replaced and never changed
	memo memo
	// unsaved is the first commit that has changed the census since a save began, and unsure the first of a save that has not
	// succeeded. They are 0 if there is none.
	unsaved, unsure pglogrepl.LSN
}

func (k *keeper) get() memo {
	k.mu.Lock()
	defer k.mu.Unlock()
	m := k.memo
	m.Census = m.Census.clone()
	return m
}

// watches reports whether the memo has an outline that is thought to hold.
func (k *keeper) watches() bool { return k != nil && k.get().Gap == nil }

func (k *keeper) change(f func(*memo)) {
	if k != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		f(&k.memo)
	}
}

// save has Spex keep the memo, if that has changed.
func (k *keeper) save(ctx context.Context) error {
	if k == nil {
		return nil
	}
	k.saving.Lock()
	defer k.saving.Unlock()
	return k.saveLocked(ctx)
}

// saveLocked needs k.saving.
func (k *keeper) saveLocked(ctx context.Context) error {
	k.change(func(*memo) { k.unsure, k.unsaved = cmp.Or(k.unsure, k.unsaved), 0 })
	content, err := json.Marshal(k.get())
	if err != nil {
		return err
	}
	if !bytes.Equal(content, k.saved) {
		k.revision, k.saved = k.revision+1, nil
		err = k.store.Keep(ctx, source.Memo{Key: k.key, Revision: k.revision, Content: content})
	}
	if errors.Is(err, source.ErrSuperseded) {
		return err
	} else if err != nil {
		return ofSink(ctx, err)
	}
	k.saved = content
	k.change(func(*memo) { k.unsure = 0 })
	return nil
}

// count brings the census past a transaction.
func (k *keeper) count(commit pglogrepl.LSN, all effects) {
	k.change(func(m *memo) {
		if m.Census.apply(commit, all) {
			k.unsaved = cmp.Or(k.unsaved, commit)
		}
	})
}

// savePatience is how long a save may hold up a confirmation, or the end of a session.
const savePatience = 2 * time.Second

// release returns how far the slot may move towards an LSN. It must keep the transactions that the census in Spex lacks.
func (k *keeper) release(lsn pglogrepl.LSN) pglogrepl.LSN {
	limit := func() pglogrepl.LSN {
		first := lsn
		k.change(func(*memo) { first = cmp.Or(k.unsure, k.unsaved, lsn) })
		return min(first, lsn)
	}
	if limit() < lsn && k.saving.TryLock() {
		defer k.saving.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), savePatience)
		defer cancel()
		_ = k.saveLocked(ctx) // tendMemo meets a failure that lasts
	}
	return limit()
}

// reads notes that the changes of a transaction are about to be handed over.
func (k *keeper) reads(commit origin) {
	k.change(func(m *memo) {
		if commit.lsn >= m.Last.LSN {
			m.Read, m.Last = max(m.Read, commit.lsn+1), witness{commit.lsn, commit.time.UnixMicro()}
		}
	})
}

// readsRows notes that the rows of a snapshot are about to be handed over.
func (k *keeper) readsRows(lsn pglogrepl.LSN) {
	k.change(func(m *memo) { m.Read = max(m.Read, lsn) })
}

// hasRows notes that the existing rows are stored.
func (m *memo) hasRows() { m.Whole, m.Seeds = true, m.Seeding }
