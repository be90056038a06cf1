package postgres

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
)

// After a planned switchover, the former primary may stay up and answer, but get no further changes. Its silence must not count as
// an idle database.

// lastPolls is for how many polls a session may go on with a server that has become read-only, to read the rest of its slot.
const lastPolls = 10

// probePatience is how long the search for another primary may hold up a poll.
const probePatience = 2 * time.Second

var errMoved = errors.New("the connection string leads to another server than before, as after a switchover")

// checkPrimary fails with source.ErrReadOnly if the server takes no writes.
func (d *db) checkPrimary(ctx context.Context) (standing, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, err := standingOf(ctx, d.conn)
	if found.writes == source.WritesNo {
		return found, source.ErrReadOnly
	}
	return found, err
}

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
}

// look gives the status its error while the server is read-only. It fails once the slot has nothing left, or after lastPolls.
func (d *demotion) look(ctx context.Context, s *session, status *source.Status) error {
	if s.ReadOnly {
		return nil
	}
	found, err := s.db.checkPrimary(ctx)
	if !errors.Is(err, source.ErrReadOnly) {
		d.polls = 0
		if found.writes == source.WritesMaybe && time.Since(d.probed) >= s.tend {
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

// probe is for a session that cannot tell whether its server is read-only. It fails if new connections lead to another primary.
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
