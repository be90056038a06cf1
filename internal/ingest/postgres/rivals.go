package postgres

import (
	"context"
	"sync/atomic"
	"time"
)

// A copy that stands by must not overrule the watermark of the copy that works. So it shows its mapping by a shared advisory lock,
// which ends with its connection, and the working copy reports it.

const noteRival = "A copy of 'spex ingest' with another mapping stands by, so what only that mapping reads is not checked. " +
	"Stop the copy with the outdated mapping."

// pollsPerLook spares the database, for which reading pg_locks is not free.
const pollsPerLook = 3

const rivalsSQL = `select from pg_locks
where locktype = 'advisory' and objsubid = 2 and classid = $1::oid and objid <> $2::oid
  and database = (select oid from pg_database where datname = current_database())`

// showMapping is for a copy that stands by. It may be repeated.
func (s *reader) showMapping(ctx context.Context, d *db) error {
	_, err := query[struct{}](ctx, d, "select pg_try_advisory_lock_shared($1::int4, $2::int4)", int32(s.hash()), int32(s.Checksum))
	return err
}

// rivals knows whether a copy with another mapping stands by. Only found may be read concurrently.
type rivals struct {
	looked time.Time
	found  atomic.Bool
}

// look asks the database if that is due.
func (r *rivals) look(ctx context.Context, s *session) error {
	if s.ReadOnly || time.Since(r.looked) < pollsPerLook*s.poll {
		return nil
	}
	r.looked = time.Now()
	locks, err := query[struct{}](ctx, s.db, rivalsSQL, uint32(s.hash()), s.Checksum)
	if err != nil {
		return err
	}
	if had := r.found.Swap(len(locks) > 0); len(locks) > 0 && !had {
		s.Log.Warn(noteRival)
	}
	return nil
}
