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

// A lease decides which copy delivers. It is a row, since a pooler keeps no lock of a session. It only saves work: each copy sends
// the rows in order, so two copies at a time do no harm.
type lease struct {
	session *session
	sink    source.Receiver
	trail   *trail
	holder  string
	// held may be read by any goroutine.
	held atomic.Bool
}

// renew takes or keeps the lease, unless another copy has it.
func (l *lease) renew(ctx context.Context) error {
	own, err := l.claim(ctx)
	switch {
	case err != nil:
	case own.holder != l.holder:
		l.trail.round = 0
		if own.destination != "" && own.destination != l.trail.destination.String() {
			err = fmt.Errorf("another relay delivers this outbox to the cluster and namespace %s: stop that relay, or use another table", own.destination)
		}
	case l.trail.goesOn(own):
		err = l.trail.advance(ctx, l.holder)
	default:
		l.held.Store(false)
		err = l.trail.resume(ctx, own)
	}
	l.held.Store(err == nil && own.holder == l.holder)
	return err
}

// claim returns what the row says after an attempt to take it. A copy that is cut off from Spex lets its lease run out.
func (l *lease) claim(ctx context.Context) (label, error) {
	s := l.session
	me := s.literal(l.holder)
	own, found, err := s.label(ctx)
	if err == nil {
		err = l.trail.checkNamespace(own)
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
		err = errors.New("the relay cannot see its own row: look for a policy or a trigger on the table")
	}
	return own, err
}

// label reads the relay's own row.
func (s *session) label(ctx context.Context) (own label, found bool, err error) {
	rows, err := s.run(ctx, "select id, step from %s where n = %d", s.quoted, ownRow)
	if err != nil || len(rows) == 0 {
		return label{}, false, err
	}
	return labelOf(rows[0][0], rows[0][1]), true, nil
}

// release counts the last round, and lets another copy take over at once. If that fails, the lease ends by itself.
func (l *lease) release(ctx context.Context) {
	if l.trail.round == 0 {
		return
	}
	s := l.session
	if own, _, err := s.label(ctx); err == nil && l.trail.goesOn(own) {
		_ = l.trail.advance(ctx, l.holder)
	}
	_, _ = s.run(ctx, "update %s set created_at = '2000-01-01' where n = %d and id = %s", s.quoted, ownRow, s.literal(l.holder))
}
