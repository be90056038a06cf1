package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

const (
	// leaseTime is how long a copy stands by after the last renewal by another.
	leaseTime = 3 * tendEvery
	// ownRow is the number of the relay's own row. Its id names the holder of the lease, its time is that of the last renewal, and its
	// step is ownText and the destination.
	ownRow  = -1
	ownText = "Keep this row. spex ingest delivers to "
)

// A lease decides which copy delivers. It is a row, since a pooler keeps no lock of a session. It only saves work: each copy sends
// the rows in order, so two copies at a time do no harm.
type lease struct {
	session             *session
	sink                source.Receiver
	memory              source.Memory
	holder, destination string
	// seen is set once the row has had the destination, and Spex remembers that.
	seen bool
	// held may be read by any goroutine.
	held atomic.Bool
}

// renew takes or keeps the lease, unless another copy has it.
func (l *lease) renew(ctx context.Context) error {
	holder, destination, err := l.claim(ctx)
	switch {
	case err != nil:
	case destination == l.destination:
		err = l.remember(ctx)
	case holder == l.holder:
		l.held.Store(false)
		err = l.redirect(ctx, destination)
	case destination != "":
		err = fmt.Errorf("another relay delivers this outbox to the cluster and namespace %s: stop that relay, or use another table", destination)
	}
	l.held.Store(err == nil && holder == l.holder)
	return err
}

// claim returns what the row says after an attempt to take it. A copy that is cut off from Spex lets its lease run out.
func (l *lease) claim(ctx context.Context) (holder, destination string, err error) {
	s := l.session
	me := s.literal(l.holder)
	if l.sink.Reaches() {
		age := fmt.Sprintf("abs(%s - %s)", s.micros(s.now), s.micros("created_at")) // a clock may go back
		_, err = s.run(ctx, "update %s set id = %s, created_at = %s where n = %d and (id = %s or %s > %d)",
			s.quoted, me, s.now, ownRow, me, age, leaseTime/time.Microsecond)
		if err != nil {
			return "", "", err
		}
	}
	for range 2 {
		found, err := s.run(ctx, "select id, step from %s where n = %d", s.quoted, ownRow)
		if err != nil {
			return "", "", err
		}
		if len(found) > 0 {
			return found[0][0], strings.TrimPrefix(found[0][1], ownText), nil
		}
		_, err = s.run(ctx, "insert into %s (n, id, step) values (%d, %s, %s) %s", s.quoted, ownRow, me, s.literal(ownText), s.unlessThere)
		if err != nil {
			return "", "", err
		}
	}
	return "", "", errors.New("the relay cannot see the row that it has inserted: look for a policy or a trigger on the table")
}

// redirect writes the destination into the row. Spex hears of a gap first, since the row is the only trace of it.
func (l *lease) redirect(ctx context.Context, earlier string) error {
	memos, err := l.memory.Recall(ctx)
	if err != nil {
		return err
	}
	if err := l.sink.Resume(ctx, earlier, len(memos) > 0); err != nil {
		return err
	}
	s := l.session
	_, err = s.run(ctx, "update %s set step = %s where n = %d", s.quoted, s.literal(ownText+l.destination), ownRow)
	if err != nil {
		return err
	}
	return l.remember(ctx)
}

// remember leaves a memo in Spex, by which a later run tells a truncated table from a new one.
func (l *lease) remember(ctx context.Context) error {
	if l.seen {
		return nil
	}
	err := l.memory.Keep(ctx, source.Memo{Key: "table", Revision: 1, Content: []byte(l.session.name)})
	if err != nil && !errors.Is(err, source.ErrSuperseded) {
		return err
	}
	l.seen = true
	return nil
}

// release lets another copy take over at once. If that fails, the lease ends by itself.
func (l *lease) release(ctx context.Context) {
	if l.seen {
		s := l.session
		_, _ = s.run(ctx, "update %s set created_at = '2000-01-01' where n = %d and id = %s", s.quoted, ownRow, s.literal(l.holder))
	}
}
