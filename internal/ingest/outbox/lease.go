package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/ingest/source"
)

const (
	// leaseTime is how long a copy stands by after the last renewal by another.
	leaseTime = 3 * tendEvery
	// ownRow is the number of the relay's own row. Its id names the holder of the lease, its time is that of the last renewal, and its
	// step belongs to the trail.
	ownRow = -1
)

// A lease decides which copy delivers. It is a row, since a pooler keeps no lock of a session. Only its holder can begin a
// round. Each copy sends the rows in order, so the last round of another copy does no harm.
type lease struct {
	session     *session
	sink        source.Receiver
	destination source.Destination
	holder      string
	log         *slog.Logger
	// held may be read by any goroutine.
	held atomic.Bool
	// taken is set once this copy has held it.
	taken bool
	// primary has the dialect.server that takes the writes of the lease. Any goroutine may read it.
	primary atomic.Value
	// probed is when probe has last looked for another primary.
	probed time.Time
}

// follower returns a session that works only on the server of the lease.
func (l *lease) follower() *session {
	s := l.session.Table.session()
	s.primary = &l.primary
	return s
}

// renew takes the lease, unless another copy has it. With keep, it also prolongs the lease that this copy has.
func (l *lease) renew(ctx context.Context, keep bool) error {
	own, err := l.claim(ctx, keep)
	l.held.Store(err == nil && own.holder == l.holder)
	l.taken = l.taken || l.held.Load()
	if err == nil && own.writes == source.WritesMaybe {
		l.probe(ctx)
	}
	if own.holder != l.holder && own.destination != "" && own.destination != l.destination.String() {
		return fmt.Errorf("another relay delivers this outbox to the cluster and namespace %s: stop that relay, or use another table", own.destination)
	}
	return err
}

// errOtherNamespace ends a relay that would take the rows away from the namespace that checks them.
var errOtherNamespace = errors.New("the outbox belongs to another namespace")

func (l *lease) checkNamespace(own label) error {
	if l.destination.Since(own.destination) != source.Elsewhere {
		return nil
	}
	return fmt.Errorf("%w: its rows have gone to the cluster and namespace %s. Correct --namespace, or move the outbox with 'DELETE FROM %s WHERE n = %d'",
		errOtherNamespace, own.destination, l.session.name, ownRow)
}

// claim returns what the row says after an attempt to take it. A copy that is cut off from Spex lets its lease run out.
func (l *lease) claim(ctx context.Context, keep bool) (label, error) {
	s := l.session
	me := s.literal(l.holder)
	own, found, err := l.read(ctx)
	if err == nil {
		err = l.checkNamespace(own)
	}
	switch {
	case err != nil:
	case !found:
		_, err = s.run(ctx, "insert into %s (n, id, step) values (%d, %s, %s) %s", s.quoted, ownRow, me, s.literal(ownText), s.unlessThere)
	case l.sink.Reaches() && (keep || own.holder != l.holder):
		age := fmt.Sprintf("abs(%s - %s)", s.micros(s.now), s.micros("created_at")) // a clock may go back
		_, err = s.run(ctx, "update %s set id = %s, created_at = %s where n = %d and (id = %s or %s > %d)",
			s.quoted, me, s.now, ownRow, me, age, leaseTime/time.Microsecond)
	}
	if err != nil {
		return label{}, err
	}
	own, found, err = l.read(ctx)
	if err == nil && !found {
		err = errOwnRowHidden
	}
	return own, err
}

var errSplit = errors.New("one database server answers the reads and another takes the writes, and Spex needs the primary for both: " +
	"let the URL lead to the primary, and not to a proxy that sends reads to a replica")

// read returns the row, and makes sure that a new server is the one that gets the writes. A replica need not be read-only, but each
// proxy sends a locking read to the primary.
func (l *lease) read(ctx context.Context) (own label, found bool, err error) {
	s := l.session
	own, found, err = s.label(ctx)
	if !found || own.server == l.primary.Load() {
		return own, found, err
	}
	writer, err := s.run(ctx, "select %s from %s where n = %d for update", s.server, s.quoted, ownRow)
	if err != nil {
		return label{}, false, err
	}
	if len(writer) > 0 && writer[0][0] != own.server {
		s.close()
		return label{}, false, errSplit
	}
	l.primary.Store(own.server)
	return own, true, nil
}

// label reads the relay's own row. On a read-only server it fails, and the next statement connects again.
func (s *session) label(ctx context.Context) (own label, found bool, err error) {
	takesWrites := s.takesWrites
	if followsLease := s.primary != nil; followsLease && s.stopsWriters { // the question would slow down each page
		takesWrites = "null"
	}
	rows, err := s.run(ctx, "select own.id, own.step, %s, own.n, %s from (select 1 as one) as anyway left join %s as own on own.n = %d",
		s.server, takesWrites, s.quoted, ownRow)
	if err != nil {
		return label{}, false, err
	}
	own = labelOf(rows[0])
	own.writes = source.TakesWrites(rows[0][4])
	if err := s.checkServer(own.server); err != nil {
		return label{}, false, err
	}
	if own.writes == source.WritesNo {
		s.close()
		return label{}, false, source.ErrReadOnly
	}
	return own, rows[0][3] != "", nil
}

// probeEvery is how often a relay that cannot tell whether its server is read-only looks for another primary.
const probeEvery = 5 * time.Second

// probe is for such a relay. If new connections lead to another primary, the next statement goes there.
func (l *lease) probe(ctx context.Context) {
	if time.Since(l.probed) < probeEvery {
		return
	}
	if l.probed.IsZero() {
		l.log.Warn(postgres.UnsureWarning)
	}
	if s := l.session; s.hasMoved(ctx, s.conn) {
		s.close()
	}
	l.probed = time.Now()
}

// release lets another copy take over at once. If that fails, the lease ends by itself.
func (l *lease) release(ctx context.Context) {
	if s := l.session; l.taken {
		_, _ = s.run(ctx, "update %s set created_at = '2000-01-01' where n = %d and id = %s", s.quoted, ownRow, s.literal(l.holder))
	}
}
