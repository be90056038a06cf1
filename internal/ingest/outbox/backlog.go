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
}

// rows is an upper bound: a count would read the whole table.
func (b backlog) rows() int64 {
	if b.first == 0 {
		return 0
	}
	return max(b.last-b.first+1, 1)
}

// backlog returns the rows that wait, as far as they are committed.
func (s *session) backlog(ctx context.Context) (backlog, error) {
	found, err := s.run(ctx, `select %[1]s, oldest.n, %[2]s, (select max(n) from %[3]s), (select length(refused) from %[3]s where n > 0 order by n limit 1)
		from (select 1 as one) as anyway
		left join (select n, created_at from %[3]s where n > 0 and refused is null order by n limit 1) as oldest on true`,
		s.micros(s.now), s.micros("oldest.created_at"), s.quoted)
	if err != nil {
		return backlog{}, err
	}
	columns := found[0]
	b := backlog{since: timeOf(columns[0]), first: numberOf(columns[1]), last: numberOf(columns[3])}
	b.behindRefused = columns[4] != ""
	if b.first != 0 {
		b.since = earliest(b.since, timeOf(columns[2]))
	}
	return b, nil
}

// HasWaitingRows reports whether committed rows wait for a relay.
func (t Table) HasWaitingRows(ctx context.Context) (bool, error) {
	s := t.session()
	defer s.close()
	b, err := s.backlog(ctx)
	return b.first != 0, err
}

// openWriters allows for the rows of open transactions, so that a late commit misses no deadline. The zero value is ready.
type openWriters struct {
	// looked is a time before the last look, and since has for each open transaction a time before its first row.
	looked time.Time
	since  map[string]time.Time
}

// backlog returns the rows that wait, committed or not. All earlier rows are stored in Spex, or kept aside.
func (w *openWriters) backlog(ctx context.Context, s *session) (backlog, error) {
	writers, err := s.run(ctx, "%s", s.findWriters(s.quoted))
	if err != nil {
		return backlog{}, err
	}
	b, err := s.backlog(ctx)
	if err == nil && len(writers) > 0 {
		b.since = earliest(b.since, w.oldest(writers))
	}
	return b, err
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
