package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/ingest/source"
)

// resume compares the database with what Spex remembers of it, and returns the slot to go on with. That has no name if there is none,
// and then s.gap says whether changes were lost. It has a name of progress if rows are to be read.
func (s *session) resume(ctx context.Context) (slot, error) {
	if !s.remembers() {
		return s.usableSlot(ctx, nil)
	}
	now, err := s.readOutline(ctx)
	if err != nil {
		return slot{}, err
	}
	if !slices.EqualFunc(now.Tables, s.tables, func(a tableOutline, b *table) bool { return a.OID == b.OID }) {
		return slot{}, errors.New("a table was replaced just now")
	}
	k, err := s.recall(ctx, now)
	if err != nil {
		return slot{}, err
	}
	m := &k.memo
	if err := s.chooseValues(ctx, m); err != nil {
		return slot{}, err
	}
	s.warnOfFailover(m)
	sl, err := s.usableSlot(ctx, m)
	if err != nil {
		return slot{}, err
	}
	switch sl.Name {
	case "":
		m.beginAnew(s.history)
		m.thinUnaudited(now)
	case s.Slot:
		m.hasRows()
	}
	s.followRenames(m, now)
	s.origin, s.lift, s.streams = k.key, m.Lift, map[uint32]string{}
	for _, t := range m.next(now, k.key).Tables[:len(s.tables)] {
		s.streams[t.OID] = t.Stream
	}
	if s.unfinished, err = s.findBacklog(ctx, m, now, sl); err != nil {
		return slot{}, err
	}
	if sl.Name != "" && s.unfinished == nil && m.lacksRows(now, s.Seeds) {
		// The name comes first: after a kill, the memo must not speak of rows that nothing will read.
		at, _ := s.progressOf(sl.Name)
		name := s.nameOf(progress{})
		if sl.Name != s.Slot {
			name = s.nameOf(progress{gapEnd: at.gapEnd})
		}
		s.Log.Info("the mapping needs rows that were not read for it: the existing rows are read again, and no change is lost")
		if err := renameSlot(ctx, s.db, sl.Name, name); err != nil {
			return slot{}, err
		}
		sl = slot{Name: name}
	}
	if m.System != s.system {
		m.Former = append(without(m.Former, []string{s.system}), m.System)
	}
	m.Run, m.System, m.Database, m.Version, m.Xid = s.id, s.system, s.DatabaseOID, s.Version, s.Xid
	m.Timeline, m.Open, m.Guarded = s.timeline, true, s.Guarded
	s.noteWrites(m)
	if s.unfinished == nil {
		s.accept(m, now)
	}
	if err := k.save(ctx); err != nil {
		return slot{}, err
	}
	s.keeper, s.lastKeeper = k, k
	if s.unfinished != nil && sl.Name == s.Slot { // with its plain name, the slot would move the watermark
		name := s.nameOf(progress{})
		return slot{Name: name}, renameSlot(ctx, s.db, sl.Name, name)
	}
	return sl, nil
}

// accept gives a memo the mapping of the session, and the outline with which the session began.
func (s *session) accept(m *memo, now outline) {
	m.outline, m.Seen, m.Mapping, m.Gap = m.next(now, s.origin), s.walEnd, s.Checksum, nil
	m.Seeding, m.Seeds = s.Seeds, slices.DeleteFunc(slices.Clone(m.Seeds), func(seed uint32) bool { return !slices.Contains(s.Seeds, seed) })
}

// followRenames lets the memo know the seeds that differ from its own only by renamed columns. Their totals stay: the present
// rows lack those that were deleted, or have lost their key, since they counted.
func (s *session) followRenames(m *memo, now outline) {
	former := map[[2]string]string{}
	for i, t := range now.Tables {
		old := m.table(t)
		if old == nil || old.OID != t.OID {
			continue
		}
		for _, was := range old.Columns {
			for _, is := range t.Columns {
				if is.Number == was.Number && is.Name != was.Name {
					former[[2]string{s.tables[i].Name, is.Name}] = was.Name
				}
			}
		}
	}
	if len(former) == 0 || s.FormerSeeds == nil {
		return
	}
	for i, seed := range s.FormerSeeds(former) {
		for _, known := range []*[]uint32{&m.Seeding, &m.Seeds} {
			if slices.Contains(*known, seed) && !slices.Contains(*known, s.Seeds[i]) {
				*known = append(slices.Clone(*known), s.Seeds[i])
			}
		}
	}
}

// lacksRows reports whether a mapping has a table or a seed for which the reading of the existing rows has not begun.
func (m *memo) lacksRows(now outline, seeds []uint32) bool {
	return slices.ContainsFunc(now.Tables, func(t tableOutline) bool { return m.table(t) == nil }) ||
		slices.ContainsFunc(seeds, func(seed uint32) bool { return !slices.Contains(m.Seeding, seed) })
}

// beginAnew prepares a memo for a new slot, whose positions must be past all that Spex has.
func (m *memo) beginAnew(h history) {
	if m.Read != 0 && (h.timeline < m.Timeline || h.timeline == m.Timeline && (m.Open || m.System != h.system || m.Read > h.walEnd)) {
		m.Lift += m.Timeline + 1 - h.timeline
	}
	m.Since, m.Read, m.Last, m.Seeds = h.walEnd, h.walEnd, witness{}, nil
	m.Census, m.Compared = census{}, time.Now()
}

// usableSlot returns the slot to go on with, and drops the others. m is nil if Spex keeps no memos.
func (s *session) usableSlot(ctx context.Context, m *memo) (slot, error) {
	slots, err := s.slots(ctx, s.db)
	if err != nil {
		return slot{}, err
	}
	if err := s.admitReadOnly(ctx, m, len(slots) > 0); err != nil {
		return slot{}, err
	}
	if witness, ok := s.sink.(source.Witness); ok && len(slots) > 0 && !s.hadSlot {
		if behind, err := witness.Behind(ctx); err != nil {
			return slot{}, ofSink(ctx, err)
		} else if behind {
			s.Resync()
		}
	}
	var usable slot
	if i := slices.IndexFunc(slots, func(sl slot) bool { return !sl.Lost }); i >= 0 {
		usable = slots[i]
	}
	reason, err := s.whyGap(ctx, m, slots, usable)
	if err != nil {
		return slot{}, err
	}
	if reason != "" {
		usable = slot{}
		s.noteGap(reason)
	}
	for _, sl := range slots {
		if sl.Name != usable.Name {
			if err := dropSlot(ctx, s.db, sl.Name); err != nil {
				return slot{}, err
			}
		}
	}
	if !s.restored.IsZero() && m != nil {
		m.Open = true // the memo of a backup may be older than its instances
	}
	if s.restored = (time.Time{}); usable.Name != "" {
		s.hadSlot, s.gap = true, s.gap && usable.Name != s.Slot // another copy may have closed it
	}
	// Spex must know of a gap before a new slot hides it from the next run.
	return usable, ofSink(ctx, s.sink.Flush(ctx))
}

// whyGap says why no slot goes on from what Spex has. It returns "" if the usable one does, and at the first start.
func (s *session) whyGap(ctx context.Context, m *memo, slots []slot, usable slot) (string, error) {
	const wentBack = "the database lacks changes that Spex has read, as after a restore, or a failover to a standby that was behind"
	switch {
	case !s.restored.IsZero():
		return "Spex is another cluster now, or was recovered, and may lack changes that the slot no longer has", nil
	case m != nil && (m.System != s.system || m.Read != 0 && s.lacks(m.Timeline, m.Read)):
		return wentBack, nil
	case usable.Name == "" && len(slots) > 0:
		return "the replication slot is lost: the server gave it up, as it does beyond max_slot_wal_keep_size", nil
	case usable.Name == "":
		known, err := s.hadSlot || m != nil && m.Whole, error(nil)
		if inventory, ok := s.sink.(source.Inventory); ok && !known {
			known, err = inventory.Known(ctx)
		}
		if !known {
			return "", ofSink(ctx, err)
		}
		return "the replication slot is gone: it was dropped, or did not survive a failover or an upgrade", nil
	case m == nil:
		return "", nil
	case pglogrepl.LSN(usable.Confirmed) < m.Since:
		return "the replication slot is an old one, from before this server became the primary again", nil
	case m.Timeline != s.timeline && m.Open && !m.Guarded:
		return "the last run did not live to say how far it had read, and without synchronized_standby_slots the new primary may lack some of that", nil
	}
	if m.Last.LSN < pglogrepl.LSN(usable.Confirmed) {
		return "", nil
	}
	found, err := s.recurs(ctx, usable.Name, m.Last)
	if codeOf(err) == codeUndefined {
		return "the publication was dropped, or replaced by another that is newer than the changes in the slot", nil
	}
	if found || err != nil {
		return "", err
	}
	return wentBack, nil
}

// staleCatalog finds the errors of a slot whose server has, as a standby, removed rows of the catalog that the slot needs.
var staleCatalog = regexp.MustCompile(`^(could not map filen|cache lookup failed for|could not open relation with OID|(pg_attribute )?catalog is missing)`)

// giveUp drops the slot if an error says that it can never be read.
func (s *session) giveUp(ctx context.Context, cause error) error {
	e, ok := errors.AsType[streamError](cause)
	if !ok || !staleCatalog.MatchString(e.Message) {
		return cause
	}
	s.noteGap(fmt.Sprintf("the server cannot decode the replication slot, as when it was a standby meanwhile (%s)", e.Message))
	slots, err := s.slots(ctx, s.db)
	for _, sl := range slots {
		err = errors.Join(err, dropSlot(ctx, s.db, sl.Name))
	}
	return errors.Join(cause, err)
}
