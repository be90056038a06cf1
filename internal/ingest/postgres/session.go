package postgres

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

// A session is the work of a source between two outages of the database.
type session struct {
	*reader
	*setup
	history
	db *db
	// primary is the server of db. It is zero in a session that only looks at the database.
	primary standing
	sink    source.Sink
	// run ends when the source is told to stop, and not in an outage.
	run context.Context
	// reading is set once records flow. Until then the status stays what it was.
	reading atomic.Bool
	// following is set once the existing rows are stored, and no comparison is under way.
	following atomic.Bool
	// origin is a part of the names of streams. streams has those that the memo gives the tables, by their OIDs.
	origin  string
	streams map[uint32]string
	// keeper is set before records flow.
	keeper  *keeper
	lookout lookout
	// unfinished is nil unless the session has begun with a comparison.
	unfinished *backlog
}

// streamOf names the positions of a table.
func (s *session) streamOf(t *table) string {
	if name, ok := s.streams[t.OID]; ok {
		return name
	}
	return streamName(s.origin, t.OID)
}

func streamName(origin string, table uint32) string { return fmt.Sprintf("pg:%s:%d", origin, table) }

// ofSink marks an error of the sink as one that ends the run, unless ctx is its reason.
func ofSink(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	return fatal{err}
}

// read brings the slot into being if need be, and then follows it.
func (s *session) read(ctx context.Context) error {
	conn, err := s.connect(ctx, true)
	if err != nil {
		return err
	}
	defer hangUp(conn)
	if s.history, err = readHistory(ctx, conn); err != nil {
		return err
	}
	if s.origin = fmt.Sprint(s.system, ":", s.DatabaseOID); s.ReadOnly {
		return s.look(ctx, conn)
	}
	sl, err := s.resume(ctx)
	if err != nil {
		return s.giveUp(ctx, err)
	}
	working, stop := context.WithCancelCause(ctx)
	var beside sync.WaitGroup
	beside.Go(func() { stop(s.tendMemo(working)) })
	beside.Go(func() { s.watchStandbys(working) })
	stop(s.readSlot(working, conn, sl))
	beside.Wait()
	return s.giveUp(ctx, context.Cause(working))
}

// readSlot reads the existing rows unless the slot has its plain name, and then follows it.
func (s *session) readSlot(ctx context.Context, conn *pgconn.PgConn, sl slot) (err error) {
	var from pglogrepl.LSN
	if sl.Name != s.Slot {
		if from, err = s.adopt(ctx, conn, sl.Name); err != nil {
			return err
		}
		s.keeper.change((*memo).hasRows)
		if err := s.keeper.save(ctx); err != nil {
			return err
		}
	} else if err := s.loadKeys(ctx, conn); err != nil {
		return err
	}
	if s.Version >= 170000 && !sl.Failover {
		if err := conn.Exec(ctx, "ALTER_REPLICATION_SLOT "+identifier(s.Slot)+" (FAILOVER true)").Close(); err != nil {
			return fmt.Errorf("make %s a failover slot: %w", s.Slot, err)
		}
	}
	s.following.Store(true)
	s.Log.Info("following changes", "database", s.Database, "slot", s.Slot)
	return s.follow(ctx, conn, span{slot: s.Slot, from: from})
}

// noteGap reports a gap, once however many attempts it takes to close it.
func (s *session) noteGap(reason string) {
	if !s.gap {
		s.gap = true
		s.Log.Warn("gap: changes were lost, and stay unchecked; instances move to the present state of their rows without verdicts",
			"slot", s.Slot, "reason", reason)
		s.countGap(reason)
	}
}

func (s *session) countGap(reason string) {
	s.gapReason.Store(reason)
	s.gaps.Add(1)
	s.report(s.sink, source.Status{})
}

// adopt hands over the existing rows, or the rest of them if the slot exists, and gives the slot
// its plain name. It returns the LSN up to which the changes are stored.
func (s *session) adopt(ctx context.Context, conn *pgconn.PgConn, name string) (pglogrepl.LSN, error) {
	at, resumed := s.progressOf(name)
	// A new slot is temporary at first, since its name must say where a gap ends.
	snap, err := s.export(ctx, conn)
	if err != nil {
		return 0, err
	}
	defer snap.close()
	s.keeper.readsRows(snap.lsn)
	if !resumed {
		if at = (progress{}); s.gap {
			at.gapEnd = snap.lsn
		}
		name = s.nameOf(at)
		if _, err := query[struct{}](ctx, s.db, "select pg_copy_logical_replication_slot($1, $2, false)", snap.slot, name); err != nil {
			return 0, fmt.Errorf("create slot %s: %w", name, err)
		}
		s.hadSlot = true
	}
	if err := snap.dropSlot(ctx, conn); err != nil {
		return 0, err
	}
	if b := s.unfinished; b != nil {
		if settled, err := b.settle(ctx, name, snap); err != nil || settled {
			return snap.lsn, err
		}
		at, resumed = progress{gapEnd: snap.lsn}, false
		if err := b.handOver(ctx, name, s.nameOf(at)); err != nil {
			return 0, err
		}
		name = s.nameOf(at)
	}
	kind := source.Snapshot
	if at.gapEnd != 0 {
		kind = source.Resync
		s.noteGap("an earlier run began to close this gap")
	}
	var behind span
	if resumed {
		behind = span{slot: name, until: snap.lsn, gapEnd: at.gapEnd}
	}
	if err := s.reach(ctx, snap, behind, s.adoption(at)); err != nil {
		return 0, err
	}
	if err := snap.ensureCensus(ctx); err != nil {
		return 0, err
	}
	s.Log.Info("reading the existing rows", "resumed", resumed, "slot", name)
	storedBefore, skippedBefore := s.tally()
	rows, err := snap.read(ctx, kind, at, func(p progress) error {
		// Only this process knows of a skipped row, so the next one must meet it again.
		if _, skipped := s.tally(); skipped > skippedBefore {
			return nil
		}
		from := name
		name = s.nameOf(p)
		return renameSlot(ctx, s.db, from, name)
	})
	if err != nil {
		return 0, err
	}
	stored, skipped := s.tally()
	if skipped -= skippedBefore; skipped > 0 {
		if skipped >= rows && stored == storedBefore && at.part == 0 {
			return 0, fatal{fmt.Errorf("all existing rows (%d) are bad records: correct the mapping or the rows, and the next start reads them again", rows)}
		}
		s.Log.Warn("existing rows were skipped as bad records: to read them again, correct the mapping or the rows, stop, run 'spex ingest drop-slot', and start again",
			"skipped", skipped)
	}
	gone := 0
	if at.gapEnd != 0 {
		if gone, err = s.sweep(ctx, s.goneBefore(at.gapEnd)); err != nil {
			return 0, err
		}
	}
	if err := renameSlot(ctx, s.db, name, s.Slot); err != nil {
		return 0, err
	}
	if s.gap {
		s.Log.Info("the gap is closed", "rows", rows, "deleted_meanwhile", gone)
	} else {
		s.Log.Info("the existing rows are stored", "rows", rows)
	}
	s.gap = false
	return snap.lsn, nil
}

// tally is that of source.Inventory.
func (s *session) tally() (stored, skipped int64) {
	if inventory, ok := s.sink.(source.Inventory); ok {
		return inventory.Tally()
	}
	return 0, 0
}

// catchUp follows a slot for a span that ends. A connection is of no further use after that.
func (s *session) catchUp(ctx context.Context, sp span) error {
	conn, err := s.connect(ctx, true)
	if err != nil {
		return err
	}
	defer s.letGo(ctx, conn)
	return s.follow(ctx, conn, sp)
}

// letGo hangs up, and waits until the server has freed the slot that the connection has read.
func (s *session) letGo(ctx context.Context, conn *pgconn.PgConn) {
	hangUp(conn)
	for began := time.Now(); time.Since(began) < answerTime && ctx.Err() == nil; {
		held, err := query[struct{}](ctx, s.db, "select from pg_replication_slots where active_pid = $1", conn.PID())
		if err != nil || len(held) == 0 || signal.Sleep(ctx, 10*time.Millisecond) != nil {
			return // what follows finds out the rest
		}
	}
}

// goneBefore describes the rows that were deleted in a gap: every other has a later record by now.
func (s *session) goneBefore(end pglogrepl.LSN) source.Gone {
	gone := source.Gone{Gap: true}
	for _, t := range s.tables {
		gone.Before = append(gone.Before, s.position(s.streamOf(t), end, 0))
	}
	return gone
}

func (s *session) sweep(ctx context.Context, gone source.Gone) (int, error) {
	inventory, ok := s.sink.(source.Inventory)
	if !ok {
		return 0, nil
	}
	n, err := inventory.Sweep(ctx, s.withFormer(gone))
	return n, ofSink(ctx, err)
}

// withFormer sets Gone.Former.
func (s *session) withFormer(gone source.Gone) source.Gone {
	// Such are those of a database that was dumped and restored, and of a table that has left the mapping.
	gone.Former = func(stream string) bool {
		return strings.HasPrefix(stream, "pg:") && !slices.ContainsFunc(s.tables, func(t *table) bool { return s.streamOf(t) == stream })
	}
	return gone
}

// look reads rows and changes by a temporary slot, which ends with the connection.
func (s *session) look(ctx context.Context, conn *pgconn.PgConn) error {
	snap, err := s.export(ctx, conn)
	if err != nil {
		return err
	}
	defer snap.close()
	kind := source.Snapshot
	if s.hadSlot {
		kind = source.Resync
		s.noteGap("the connection ended, and its temporary slot with it")
	}
	s.hadSlot = true
	if err := snap.limitToSample(ctx); err != nil {
		return err
	}
	if err := s.reach(ctx, snap, span{}, source.Adoption{}); err != nil {
		return err
	}
	if _, err := snap.read(ctx, kind, progress{}, func(progress) error { return nil }); err != nil {
		return err
	}
	s.gap = false
	if s.Sampling != nil {
		s.Sampling.Read()
	}
	s.Log.Info("following changes", "database", s.Database)
	return s.follow(ctx, conn, span{slot: snap.slot})
}

// export creates a temporary slot, and opens the snapshot at which it begins.
func (s *session) export(ctx context.Context, conn *pgconn.PgConn) (*snapshot, error) {
	name := s.prefix() + "tmp" + strings.ToLower(rand.Text())
	if err := armClientCheck(ctx, conn); err != nil {
		return nil, err
	}
	created, err := pglogrepl.CreateReplicationSlot(ctx, conn, identifier(name), "pgoutput",
		pglogrepl.CreateReplicationSlotOptions{Temporary: true, SnapshotAction: "(SNAPSHOT 'export')"})
	if err != nil {
		return nil, fmt.Errorf("create a replication slot: %w", err)
	}
	snap := &snapshot{session: s, slot: name}
	if snap.lsn, err = pglogrepl.ParseLSN(created.ConsistentPoint); err != nil {
		return nil, err
	}
	if err := snap.open(ctx, created.SnapshotName); err != nil {
		return nil, err
	}
	// Any command ends the transaction in which the slot offers its snapshot.
	if _, err := pglogrepl.IdentifySystem(ctx, conn); err != nil {
		snap.close()
		return nil, err
	}
	return snap, nil
}
