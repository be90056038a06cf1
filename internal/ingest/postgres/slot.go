package postgres

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/sys/signal"
)

// progress is how far the existing rows are stored: all parts with a lower OID, and the
// pages of this part before page, if it still has this file.
//
// It is written into the name of the slot, the one thing that the source owns in the
// database. So it lasts exactly as long as the changes that go with it, any copy can go on
// from it, and no right to write is needed.
type progress struct {
	part, file, page uint32
	// gapEnd is where the slot began if changes were lost before that, and otherwise 0.
	gapEnd pglogrepl.LSN
}

func (p progress) compare(q progress) int {
	return cmp.Or(cmp.Compare(p.part, q.part), cmp.Compare(p.file, q.file), cmp.Compare(p.page, q.page))
}

// hash stands for the name of the slot where that does not fit.
func (c Config) hash() uint64 {
	h := fnv.New64a()
	h.Write([]byte("spex ingest " + c.Slot))
	return h.Sum64()
}

// prefix begins the names of this mapping's other slots. It has at most 25 bytes.
func (c Config) prefix() string { return fmt.Sprintf("%.15s_%08x_", c.Slot, uint32(c.hash())) }

// nameOf returns the name of the slot while the rows are read. It has at most 63 bytes.
func (c Config) nameOf(p progress) string {
	var numbers []string
	for _, n := range []uint64{uint64(p.part), uint64(p.file), uint64(p.page), uint64(p.gapEnd)} {
		numbers = append(numbers, strconv.FormatUint(n, 36))
	}
	return c.prefix() + strings.Join(numbers, "_")
}

// progressOf is the inverse of nameOf.
func (c Config) progressOf(name string) (p progress, ok bool) {
	fields := strings.Split(strings.TrimPrefix(name, c.prefix()), "_")
	var n [4]uint64
	for i := range min(len(fields), len(n)) {
		n[i], _ = strconv.ParseUint(fields[i], 36, 64) // the comparison below finds every error
	}
	p = progress{uint32(n[0]), uint32(n[1]), uint32(n[2]), pglogrepl.LSN(n[3])}
	return p, c.nameOf(p) == name
}

// A slot is a replication slot with one of this mapping's names.
type slot struct {
	Name string
	// Foreign is set if it is of another database or kind, and so not ours to read or drop.
	Foreign bool
	// Lost is set if the server has given it up.
	Lost, Failover bool
	// Lag is the WAL that is not confirmed, and Kept the WAL that the slot keeps on disk, in bytes.
	Lag, Kept int64
	// Confirmed is the place in the WAL, in bytes, up to which all is stored.
	Confirmed int64
	// Left is how many more bytes the server may write before it gives the slot up. It is nil without a limit.
	Left *int64
}

const slotsSQL = `
select slot_name as name, database is distinct from current_database() or plugin <> 'pgoutput' as foreign,
  coalesce(wal_status = 'lost' or to_jsonb(s) ->> 'invalidation_reason' is not null, false) as lost,
  coalesce((to_jsonb(s) -> 'failover')::bool, false) as failover, safe_wal_size as left,
  greatest(pg_current_wal_lsn() - confirmed_flush_lsn, 0) as lag, greatest(pg_current_wal_lsn() - restart_lsn, 0) as kept,
  coalesce(confirmed_flush_lsn - '0/0', 0) as confirmed
from pg_replication_slots s where not temporary and (slot_name = $1 or starts_with(slot_name, $2))`

// slots returns the mapping's slots, the most advanced first. There are two if a renaming was interrupted.
func (s *reader) slots(ctx context.Context, d *db) ([]slot, error) {
	all, err := query[slot](ctx, d, slotsSQL, s.Slot, s.prefix())
	if err != nil {
		return nil, fmt.Errorf("look up slot %s: %w", s.Slot, err)
	}
	rank := func(sl slot) (progress, bool) {
		if sl.Name == s.Slot {
			return progress{part: 1<<32 - 1}, true
		}
		return s.progressOf(sl.Name)
	}
	all = slices.DeleteFunc(all, func(sl slot) bool { _, ours := rank(sl); return !ours })
	for _, sl := range all {
		if sl.Foreign && !s.ReadOnly {
			return nil, fatal{fmt.Errorf("replication slot %s belongs to another database or program: set another slot in the mapping", sl.Name)}
		}
	}
	slices.SortFunc(all, func(a, b slot) int {
		p, _ := rank(a)
		q, _ := rank(b)
		return q.compare(p)
	})
	return all, nil
}

// slotsWanted returns how many free slots a start needs. Reading the rows takes two for a moment.
func (s *reader) slotsWanted(own []slot) int {
	switch {
	case s.ReadOnly:
		return 1
	case len(own) > 0 && own[0].Name == s.Slot && !own[0].Lost:
		return 0
	}
	return 2 - len(own)
}

// dropSlot drops a slot. It waits a little for a connection that has just been closed.
func dropSlot(ctx context.Context, d *db, name string) error {
	for began := time.Now(); ; {
		_, err := query[struct{}](ctx, d, "select pg_drop_replication_slot($1)", name)
		if err == nil {
			return nil
		}
		if codeOf(err) != codeInUse || time.Since(began) > 10*time.Second || signal.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("drop slot %s: %w", name, err)
		}
	}
}

// renameSlot gives a slot another name, for which PostgreSQL has no command.
func renameSlot(ctx context.Context, d *db, from, to string) error {
	if from == to {
		return nil
	}
	if _, err := query[struct{}](ctx, d, "select pg_copy_logical_replication_slot($1, $2, false)", from, to); err != nil {
		return fmt.Errorf("copy slot %s to %s: %w", from, to, err)
	}
	return dropSlot(ctx, d, from)
}

// lock takes the lock that only one copy of a mapping has. It lasts as long as the connection.
// The slot cannot serve as one, since nobody holds it while the rows are read.
func (s *reader) lock(ctx context.Context, d *db) (bool, error) {
	row, err := queryRow[struct{ Got bool }](ctx, d, "select pg_try_advisory_lock($1::int8) as got", int64(s.hash()))
	return row.Got, err
}

// Dropped is what DropSlot did.
type Dropped struct {
	// Slots has the names of the dropped slots, and Bytes the WAL that they kept.
	Slots []string
	Bytes int64
	// Standbys has the hosts on which a slot was left, and Silent those of the connection string that could not be asked.
	Standbys, Silent []string
	// SQL undoes what has prepared the database. It has comments, and is empty if nothing is left.
	SQL string
}

// DropSlot drops the replication slot of a mapping, also one whose snapshot is unfinished, and those
// that are left on the standbys of the connection string. It fails while a copy of the mapping runs. It is no error if there is no slot.
func DropSlot(ctx context.Context, c Config, name string, getenv func(string) string) (Dropped, error) {
	s, err := newReader(c, name, getenv)
	if err != nil {
		return Dropped{}, err
	}
	conn, err := s.connect(ctx, false)
	if err != nil {
		return Dropped{}, err
	}
	defer hangUp(conn)
	d, done := &db{conn: conn}, Dropped{}
	// The server may need a moment to notice that a copy has ended.
	for began := time.Now(); ; {
		got, err := s.lock(ctx, d)
		if err != nil {
			return done, err
		}
		if got {
			break
		}
		if time.Since(began) > time.Second || signal.Sleep(ctx, 50*time.Millisecond) != nil {
			return done, fmt.Errorf("slot %s is in use: stop every copy of spex ingest with this mapping first", s.Slot)
		}
	}
	slots, err := s.slots(ctx, d)
	if err != nil {
		return done, err
	}
	for _, sl := range slots {
		if err := dropSlot(ctx, d, sl.Name); err != nil {
			return done, err
		}
		done.Slots, done.Bytes = append(done.Slots, sl.Name), max(done.Bytes, sl.Kept)
	}
	done.Silent, err = s.visitLeftovers(ctx, d, func(host string, standby *db, sl leftover) error {
		done.Standbys = append(done.Standbys, host)
		return dropSlot(ctx, standby, sl.Name)
	})
	if err != nil {
		return done, err
	}
	if done.SQL, err = s.leftBehind(ctx, d); err != nil {
		return done, fmt.Errorf("the mapping has no slot now, but the SQL that undoes the rest is unknown: %w", err)
	}
	return done, nil
}
