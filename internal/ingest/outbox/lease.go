package outbox

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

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
	// held may be read by any goroutine.
	held atomic.Bool
	// taken is set once this copy has held it.
	taken bool
}

// renew takes or keeps the lease, unless another copy has it.
func (l *lease) renew(ctx context.Context) error {
	own, err := l.claim(ctx)
	l.held.Store(err == nil && own.holder == l.holder)
	l.taken = l.taken || l.held.Load()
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
func (l *lease) claim(ctx context.Context) (label, error) {
	s := l.session
	me := s.literal(l.holder)
	own, found, err := s.label(ctx)
	if err == nil {
		err = l.checkNamespace(own)
	}
	switch {
	case err != nil:
	case !found:
		_, err = s.run(ctx, "insert into %s (n, id, step) values (%d, %s, %s) %s", s.quoted, ownRow, me, s.literal(ownText), s.unlessThere)
	case l.sink.Reaches():
		age := fmt.Sprintf("abs(%s - %s)", s.micros(s.now), s.micros("created_at")) // a clock may go back
		_, err = s.run(ctx, "update %s set id = %s, created_at = %s where n = %d and (id = %s or %s > %d)",
			s.quoted, me, s.now, ownRow, me, age, leaseTime/time.Microsecond)
	}
	if err != nil {
		return label{}, err
	}
	own, found, err = s.label(ctx)
	if err == nil && !found {
		err = errOwnRowHidden
	}
	return own, err
}

// label reads the relay's own row.
func (s *session) label(ctx context.Context) (own label, found bool, err error) {
	rows, err := s.run(ctx, "select id, step, %s from %s where n = %d", s.server, s.quoted, ownRow)
	if err != nil || len(rows) == 0 {
		return label{}, false, err
	}
	return labelOf(rows[0]), true, nil
}

// release lets another copy take over at once. If that fails, the lease ends by itself.
func (l *lease) release(ctx context.Context) {
	if s := l.session; l.taken {
		_, _ = s.run(ctx, "update %s set created_at = '2000-01-01' where n = %d and id = %s", s.quoted, ownRow, s.literal(l.holder))
	}
}
