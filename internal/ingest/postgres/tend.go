package postgres

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/sys/signal"
)

// anyCommit is past all commits.
const anyCommit = 1<<64 - 1

// lookout is the state of a session's looks at the outline.
type lookout struct {
	mu sync.Mutex // guards the fields below, and is held during a look
	// seen is from just before the last look.
	seen horizon
	// rested is when deletions may cause the next look.
	rested time.Time
}

// tendMemo keeps the memo of a session up to date. It ends with an error.
func (s *session) tendMemo(ctx context.Context) error {
	for {
		if err := signal.Sleep(ctx, s.tend); err != nil {
			return err
		}
		if err := s.lookOut(ctx, origin{lsn: anyCommit}); err != nil {
			if h, ok := errors.AsType[hidden](err); ok {
				s.awaitSlot(ctx, h.before)
			}
			return err
		}
		s.keeper.change(s.noteWrites)
		if err := s.keeper.save(ctx); err != nil {
			return err
		}
		if !s.following.Load() || s.keeper == nil {
			continue
		}
		compares, err := s.comparesUnsuspecting(ctx, new(s.keeper.get()))
		if err != nil {
			return err
		}
		if compares {
			return hidden{error: errors.New(reasonDue)}
		}
	}
}

// hidden says that rows may have changed without a record, before an LSN. It ends a session, and is no outage: the next one compares.
type hidden struct {
	error
	before pglogrepl.LSN
}

// awaitSlot gives the changes before an LSN some time to be judged. The decoder stops by itself where that would go wrong.
func (s *session) awaitSlot(ctx context.Context, lsn pglogrepl.LSN) {
	for began := time.Now(); time.Since(began) < s.recheck; {
		slots, err := s.slots(ctx, s.db)
		if err != nil || len(slots) == 0 || slots[0].Name != s.Slot || pglogrepl.LSN(slots[0].Confirmed) >= lsn || signal.Sleep(ctx, s.poll) != nil {
			return
		}
	}
}

// lookOut compares the outline with that of the memo, unless it has done so since a commit.
func (s *session) lookOut(ctx context.Context, commit origin) error {
	if !s.keeper.watches() {
		return nil
	}
	s.lookout.mu.Lock()
	defer s.lookout.mu.Unlock()
	if s.lookout.seen.has(commit) {
		return nil
	}
	wal, err := s.awaitVisible(ctx, commit.xid)
	if err != nil {
		return err
	}
	began := time.Now()
	now, err := s.readOutline(ctx)
	if err != nil {
		return err
	}
	old := s.keeper.get().outline
	if err := s.markUnused(ctx, old, now); err != nil {
		return err
	}
	if found := old.suspicions(now); len(found) > 0 {
		return hidden{errors.New(found[0].reason), wal.End}
	}
	s.keeper.change(func(m *memo) {
		m.outline = old.next(now, s.origin)
		if m.Read > m.Seen { // idle tables cause no new memo
			m.Seen = wal.End
		}
	})
	s.lookout.seen = wal
	s.lookout.rested = time.Now().Add(min(restFactor*time.Since(began), s.poll))
	return nil
}

// closeMemo says in the memo that the session reads no more. If Spex is down, only this process knows.
func (s *session) closeMemo() {
	ctx, cancel := context.WithTimeout(context.Background(), savePatience)
	defer cancel()
	s.keeper.change(func(m *memo) { m.Open, m.Seen = false, max(m.Seen, s.lookout.seen.End) })
	_ = s.keeper.save(ctx) // an open memo errs on the safe side
}

// meet looks out when the stream describes a table of the mapping, which it does after each migration of it and before the next change.
func (d *decoder) meet(ctx context.Context, m *pglogrepl.RelationMessage) error {
	i := slices.IndexFunc(d.tables, func(t *table) bool {
		return t.OID == m.RelationID || t.Schema == m.Namespace && t.Name == m.RelationName
	})
	if i < 0 || !d.keeper.watches() {
		return nil
	}
	if err := d.lookOut(ctx, d.commit); err != nil {
		return err
	}
	var enums []enumColumn
	for _, c := range d.keeper.get().Tables[i].Columns {
		if at := columnIndex(m, c.Name); at >= 0 && len(c.Labels) > 0 {
			enums = append(enums, enumColumn{at, map[string]bool{}})
		}
	}
	d.enums[m.RelationID] = enums
	return nil
}

// restFactor is how many times longer than a look the pause after it is, so that constant deletions do not keep the database busy.
const restFactor = 20

// meetDeletions looks out before rows of a partitioned table count as deleted. The stream does not say that they are in a new partition.
func (d *decoder) meetDeletions(ctx context.Context) error {
	shrinks := slices.ContainsFunc(d.effects, func(e effect) bool { return e.net.Rows < 0 && d.setup.table(e.table).Kind == "p" })
	if !shrinks {
		return nil
	}
	d.lookout.mu.Lock()
	seen, rested := d.lookout.seen, d.lookout.rested
	d.lookout.mu.Unlock()
	if seen.has(d.commit) {
		return nil
	}
	if err := signal.Sleep(ctx, time.Until(rested)); err != nil {
		return err
	}
	return d.lookOut(ctx, d.commit)
}

// An enumColumn has the values that the stream has had in a column.
type enumColumn struct {
	index int
	seen  map[string]bool
}

// meetValues looks out at a new value of an enum, since the stream does not say that one was renamed.
func (d *decoder) meetValues(ctx context.Context, relation uint32, rows ...[]value) error {
	for _, c := range d.enums[relation] {
		for _, row := range rows {
			if c.index >= len(row) || c.seen[string(row[c.index].text)] || len(c.seen) >= 1024 { // arrays have many
				continue
			}
			if err := d.lookOut(ctx, d.commit); err != nil {
				return err
			}
			c.seen[string(row[c.index].text)] = true
		}
	}
	return nil
}
