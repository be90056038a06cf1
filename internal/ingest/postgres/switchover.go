package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

// After a planned switchover, the former primary may stay up and answer, but get no further changes. Its silence must not count as
// an idle database.

// lastPolls is for how many polls a session may go on with a server that has become read-only, to read the rest of its slot.
const lastPolls = 10

var errMoved = errors.New("the connection string leads to another server than before, as after a switchover")

// standing calls a function that asks the connection for its standing.
func (d *db) standing(ctx context.Context, ask func(context.Context, *pgconn.PgConn) (standing, error)) (standing, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return ask(ctx, d.conn)
}

// checkPrimary fails with source.ErrReadOnly if the server takes no writes.
func (d *db) checkPrimary(ctx context.Context) (standing, error) {
	found, err := d.standing(ctx, standingOf)
	if found.writes == writesNo {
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

// A demotion counts the polls in a row that have found the server read-only.
type demotion struct{ polls int }

// look gives the status its error while the server is read-only. It fails once the slot has nothing left, or after lastPolls.
func (d *demotion) look(ctx context.Context, s *session, status *source.Status) error {
	if s.ReadOnly {
		return nil
	}
	_, err := s.db.checkPrimary(ctx)
	if !errors.Is(err, source.ErrReadOnly) {
		d.polls = 0
		return err
	}
	d.polls++
	if status.Lag == 0 || d.polls > lastPolls {
		return err
	}
	status.Err = err
	return nil
}

// watchAddress is for a session that cannot tell whether its server is read-only. It fails when new connections lead to another
// primary, or when ctx ends.
func (s *session) watchAddress(ctx context.Context) error {
	ask := standingOf
	hasOneHost := len(hostsOf(s.url)) == 1
	if !hasOneHost {
		ask = standingAmongHosts
	}
	for {
		if err := signal.Sleep(ctx, s.tend); err != nil {
			return err
		}
		own, err := s.db.standing(ctx, ask)
		if err != nil {
			return err
		}
		if own.writes != writesMaybe {
			continue
		}
		s.warnOnce("default_transaction_read_only is set, so Spex cannot tell this server from a former primary. After a planned " +
			"switchover, it takes the database for idle until the connection string leads to the new primary. Reset the setting if you can")
		conn, err := Connect(ctx, s.url)
		if err != nil { // the open connections may outlast a password
			continue
		}
		other, err := ask(ctx, conn)
		hangUp(conn)
		isOtherPrimary := err == nil && other.started != own.started && other.writes != writesNo
		if isOtherPrimary && (hasOneHost || other.outranks(own)) {
			return errMoved
		}
	}
}
