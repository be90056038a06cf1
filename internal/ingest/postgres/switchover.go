package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
)

// After a planned switchover, the former primary may stay up and answer, but get no further changes. Its silence must not count as
// an idle database. But some primaries are always read-only by default, and only their application is exempt. So a mapping that has
// never known its database in another way goes on reading it.

// lastPolls is for how many polls a session may go on with a server that has become read-only, to read the rest of its slot.
const lastPolls = 10

// probePatience is how long the search for another primary may hold up a poll.
const probePatience = 2 * time.Second

// noteQuiet is what a source says while demotion.isQuiet.
const noteQuiet = "The server takes no writes, so deadlines wait. It may be idle, or a former primary: default_transaction_read_only " +
	"is always on for Spex. Let the connection string lead to the primary, and remove that setting."

var errMoved = errors.New("the connection string leads to another server than before, as after a switchover")

// checkPrimary fails with source.ErrReadOnly if the server has stopped taking writes.
func (s *reader) checkPrimary(ctx context.Context, d *db) (standing, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, err := standingOf(ctx, d.conn)
	switch {
	case err != nil:
	case found.writes != source.WritesNo:
		s.refusesReadOnly.Store(true)
	case s.refusesReadOnly.Load():
		err = source.ErrReadOnly
	}
	return found, err
}

// exemptRolesSQL finds the roles that may write although the server or the database is read-only by default.
const exemptRolesSQL = `
select from pg_db_role_setting left join pg_database d on d.oid = setdatabase
where setrole <> 0 and coalesce(datname = current_database(), true) and setconfig::text ~* 'default_transaction_read_only=(of|f|n|0)'`

// admitReadOnly is for a run that has found its server read-only from the start. It fails with source.ErrReadOnly if an earlier run has
// known the database to take writes, or if the mapping is new and no role may write. m is nil if Spex keeps no memos.
func (s *session) admitReadOnly(ctx context.Context, m *memo, hasSlot bool) error {
	if s.primary.writes != source.WritesNo {
		return nil
	}
	admitted := hasSlot || m != nil && m.Run != ""
	if !admitted {
		exempt, err := query[struct{}](ctx, s.db, exemptRolesSQL)
		if err != nil {
			return fmt.Errorf("look for roles that may write: %w", err)
		}
		admitted = len(exempt) > 0
	}
	if admitted && (m == nil || !m.TookWrites) {
		return nil
	}
	s.refusesReadOnly.Store(true)
	return source.ErrReadOnly
}

// noteWrites has a memo remember for later runs that the database has taken writes.
func (s *reader) noteWrites(m *memo) { m.TookWrites = m.TookWrites || s.refusesReadOnly.Load() }

// connect opens a further connection, which must lead to the server of the session. A name may have several answers for a while.
func (s *session) connect(ctx context.Context, replication bool) (*pgconn.PgConn, error) {
	conn, err := s.reader.connect(ctx, replication)
	if err != nil || s.primary.started == "" {
		return conn, err
	}
	found, err := standingOf(ctx, conn)
	if err == nil && found.started != s.primary.started {
		err = errMoved
	}
	if err != nil {
		hangUp(conn)
		return nil, err
	}
	return conn, nil
}

// A demotion watches for the end of the session's server as the primary. The zero value is for the first poll.
type demotion struct {
	// polls counts the polls in a row that have found the server read-only.
	polls int
	// probed is when new connections were last found to lead to this server.
	probed time.Time
	// transactions is the server's snapshot of transaction ids at the last poll. active is when it was last seen to take writes.
	transactions string
	active       time.Time
	// isQuiet is set if that was so long ago that the server may be a former primary.
	isQuiet bool
}

// mayBeFormer reports whether the silence of the server proves nothing.
func (d *demotion) mayBeFormer() bool { return d.polls > 0 || d.isQuiet }

// look gives the status its error while the server is read-only. It fails once the slot has nothing left, or after lastPolls.
func (d *demotion) look(ctx context.Context, s *session, status *source.Status) error {
	if s.ReadOnly {
		return nil
	}
	found, err := s.checkPrimary(ctx, s.db)
	if !errors.Is(err, source.ErrReadOnly) {
		if found.writes == source.WritesYes || found.transactions != d.transactions {
			d.transactions, d.active = found.transactions, time.Now()
		}
		d.polls, d.isQuiet = 0, time.Since(d.active) > s.quiet
		if d.isQuiet {
			status.Unread = noteQuiet
		}
		if err == nil && found.writes != source.WritesYes && time.Since(d.probed) >= s.tend {
			return d.probe(ctx, s)
		}
		return err
	}
	d.polls++
	if status.Lag == 0 || d.polls > lastPolls {
		return err
	}
	status.Err = err
	return nil
}

// probe is for a session that cannot tell whether its server takes writes. It fails if new connections lead to another primary.
func (d *demotion) probe(ctx context.Context, s *session) error {
	s.warnOnce(UnsureWarning)
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	moved, err := HasMoved(ctx, s.url, s.db.conn, probePatience)
	d.probed = time.Now()
	if moved {
		return errMoved
	}
	return err
}
