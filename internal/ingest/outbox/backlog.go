package outbox

import (
	"context"
	"time"
)

// A backlog describes the rows that wait.
type backlog struct {
	// first is their lowest number, or 0. No row has a number beyond last.
	first, last int64
	// since is the time of the first row, or else the present, by the clock of the database. It is zero if that is not known.
	since time.Time
	// behindRefused is set if an earlier row is kept aside.
	behindRefused bool
	// now and own are the present and the relay's own row, as the same statement has seen them.
	now time.Time
	own label
}

// rows is an upper bound: a count would read the whole table.
func (b backlog) rows() int64 {
	if b.first == 0 {
		return 0
	}
	return max(b.last-b.first+1, 1)
}

// backlog returns the rows that wait after a number, as far as they are committed.
func (s *session) backlog(ctx context.Context, after int64) (backlog, error) {
	found, err := s.run(ctx, `select %[1]s, oldest.n, %[2]s, (select max(n) from %[3]s), (select length(refused) from %[3]s where n > 0 order by n limit 1),
			own.id, own.step, %[6]s
		from (select 1 as one) as anyway
		left join (select n, created_at from %[3]s where n > %[4]d and refused is null order by n limit 1) as oldest on true
		left join %[3]s as own on own.n = %[5]d`,
		s.micros(s.now), s.micros("oldest.created_at"), s.quoted, after, ownRow, s.server)
	if err != nil {
		return backlog{}, err
	}
	columns := found[0]
	b := backlog{now: timeOf(columns[0]), first: numberOf(columns[1]), last: numberOf(columns[3]), own: labelOf(columns[5:])}
	b.since, b.behindRefused = b.now, columns[4] != ""
	if b.first != 0 {
		b.since = earliest(b.since, timeOf(columns[2]))
	}
	return b, s.checkServer(b.own.server)
}

// HasWaitingRows reports whether committed rows wait for a relay.
func (t Table) HasWaitingRows(ctx context.Context) (bool, error) {
	s := t.session()
	defer s.close()
	b, err := s.backlog(ctx, 0)
	return b.first != 0, err
}

// openWriters allows for the rows of open transactions, so that a late commit misses no deadline. The zero value is ready.
type openWriters struct {
	// looked is a time before the last look, and since has for each open transaction a time before its first row.
	looked time.Time
	since  map[string]time.Time
}

// backlog returns the rows that wait after a number, committed or not.
func (w *openWriters) backlog(ctx context.Context, s *session, after int64) (backlog, error) {
	writers, err := s.run(ctx, "%s", s.findWriters(s.quoted))
	if err != nil {
		return backlog{}, err
	}
	asked := s.connections
	b, err := s.backlog(ctx, after)
	if s.connections != asked { // findWriters holds only for its own connection
		b.since = time.Time{}
	}
	if err == nil && len(writers) > 0 {
		b.since = earliest(b.since, w.oldest(writers))
	}
	return b, err
}

// haveEnded reports whether all rows of an earlier backlog that come after a number are committed or rolled back.
func (w *openWriters) haveEnded(ctx context.Context, s *session, after int64, earlier backlog) bool {
	count := func() (string, error) {
		found, err := s.run(ctx, "select count(*) from %s where n > %d and n <= %d", s.quoted, after, earlier.last)
		if err != nil {
			return "", err
		}
		return found[0][0], nil
	}
	writers, err := s.run(ctx, "%s", s.findWriters(s.quoted))
	if err != nil {
		return false
	}
	if len(writers) > 0 {
		return w.oldest(writers).After(earlier.now)
	}
	asked := s.connections
	all, err := count()
	if err != nil || s.connections != asked {
		return false
	}
	committed, err := count()
	return err == nil && committed == all
}

// oldest takes the result of dialect.findWriters, and returns a time before all rows that were not committed then.
func (w *openWriters) oldest(writers [][]string) time.Time {
	now := timeOf(writers[0][0])
	oldest, open := now, map[string]time.Time{}
	for _, writer := range writers {
		name := writer[1]
		if name == "" {
			continue
		}
		since, known := w.since[name]
		if !known {
			since = w.looked
		}
		open[name] = since
		oldest = earliest(oldest, since)
	}
	w.looked, w.since = now, open
	return oldest
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
