package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

// watch reports the lag, warns of the WAL that the slot keeps, and repeats the checks, since
// a migration can take a table out of its publication without a word. It ends with an error.
func (s *session) watch(ctx context.Context) error {
	checked, warning := time.Now(), diskWarning{next: s.warnAt}
	var next goal
	var held hindrance
	var demoted demotion
	for {
		if err := signal.Sleep(ctx, s.poll); err != nil {
			return err
		}
		asked := time.Now()
		slots, err := s.slots(ctx, s.db)
		if err != nil {
			return err
		}
		if err := s.lines.check(ctx, s.db, s.silence); err != nil {
			return err
		}
		if len(slots) > 0 && slots[0].Lost && s.reading.Load() && !s.ReadOnly {
			return fmt.Errorf("the server has given up slot %s", slots[0].Name)
		}
		if err := s.rivals.look(ctx, s); err != nil {
			return err
		}
		var status source.Status
		if len(slots) > 0 && !s.ReadOnly {
			status.Lag, status.LagUnit = slots[0].Lag, source.Bytes
			s.warnOfDisk(&warning, slots[0])
		}
		if err := held.look(ctx, s, slots, &status); err != nil {
			return err
		}
		if err := demoted.look(ctx, s, &status); err != nil {
			return err
		}
		if !s.reading.Load() {
			continue
		}
		s.report(s.sink, status)
		hasRows := status.LagUnit != "" && slots[0].Name == s.Slot // it has another name until the existing rows are stored
		if hasRows && !demoted.mayBeFormer() {
			next.chase(s.sink, slots[0], asked)
		}
		if time.Since(checked) >= s.recheck && !s.ReadOnly {
			if err := s.checkAgain(ctx); err != nil {
				return err
			}
			checked = time.Now()
		}
	}
}

// goal is where the WAL ended at a time.
type goal struct {
	at  time.Time
	end int64
}

// chase tells the sink when the slot has come to the goal, and sets the next.
func (g *goal) chase(sink source.Sink, sl slot, now time.Time) {
	switch {
	case sl.Lag == 0:
		source.Reached(sink, now, true)
	case sl.Confirmed < g.end:
		return
	case !g.at.IsZero():
		source.Reached(sink, g.at, true)
	}
	*g = goal{now, sl.Confirmed + sl.Lag}
}

// checkAgain also ends the session if a name has come to mean another table.
func (s *session) checkAgain(ctx context.Context) error {
	found, err := s.check(ctx, s.db, false)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(found.tables, s.tables, func(a, b *table) bool { return a.OID == b.OID }) {
		if s.keeper != nil {
			return errors.New("a table of the mapping was replaced by another of its name")
		}
		return fatal{errors.New("a table of the mapping was replaced by another of its name: run 'spex ingest drop-slot', so that its rows are read, and start again")}
	}
	return nil
}

// begin reports that records flow.
func (s *session) begin() {
	if !s.reading.Swap(true) {
		s.report(s.sink, source.Status{})
	}
}

// diskWarning is what has been said about the slot.
type diskWarning struct {
	// next is the size at which to warn again.
	next      int64
	nearLimit bool
}

// warnOfDisk warns whenever the kept WAL has doubled, and when a quarter of its limit is left.
func (s *session) warnOfDisk(w *diskWarning, sl slot) {
	switch {
	case sl.Kept >= w.next:
		w.next = 2 * sl.Kept
		s.Log.Warn("the replication slot keeps much WAL, and may fill the database's disk: see that Spex is up and that no transaction stays open, "+
			"or stop and run 'spex ingest drop-slot'", "slot", sl.Name, "kept_mb", sl.Kept>>20)
	case sl.Kept < s.warnAt/2:
		w.next = s.warnAt
	}
	near := sl.Left != nil && *sl.Left < sl.Kept/3
	if near && !w.nearLimit {
		s.Log.Warn("the replication slot is near max_slot_wal_keep_size: beyond it the server gives the slot up, which leaves a gap",
			"slot", sl.Name, "left_mb", max(*sl.Left, 0)>>20)
	}
	w.nearLimit = near
}
