package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/spexio/spex/internal/ingest/source"
)

// A span is the part of a slot that is to be followed.
type span struct {
	slot string
	// from is 0 for where the slot stands. until is 0 for no end; a commit at until is left out.
	from, until pglogrepl.LSN
	// gapEnd is that of progress, while instances may still have their state from before a gap.
	gapEnd pglogrepl.LSN
	// backlog is set if the span is one.
	backlog *backlog
	// rehearsal, if set, gets the changes in the place of the session's sink, which will get them later.
	rehearsal source.Sink
	// audit, if set, gets what the changes of a rehearsal do to the census, and no records are made.
	audit *audit
	// atEnd, if set, is called when all changes are put.
	atEnd func(context.Context) error
}

// A follower reads a span, and confirms what is stored.
type follower struct {
	*decoder
	conn   *pgconn.PgConn
	intake intake
	ahead  lookahead
	// marked is the LSN up to which all is handed over, and stored that up to which Spex has it.
	marked pglogrepl.LSN
	stored atomic.Uint64
	ended  bool
	// skippedBefore is the number of skipped records at the start of the span.
	skippedBefore int64
}

// follow hands over the changes of a span. It returns nil at its end, when they are stored.
func (s *session) follow(ctx context.Context, conn *pgconn.PgConn, sp span) error {
	if err := s.startReplication(ctx, conn, sp.slot, sp.from); err != nil {
		return err
	}
	if sp.rehearsal == nil {
		s.begin()
	}
	f := &follower{decoder: newDecoder(s, sp), conn: conn, marked: sp.from}
	f.intake = newIntake(f.decoder, conn)
	defer f.deletes.reset()
	defer f.twins.reset()
	f.stored.Store(uint64(sp.from))
	_, f.skippedBefore = s.tally()

	// Confirmations have a goroutine of their own, so that the server hears from us while Put waits for Spex.
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for f.confirm() == nil { // receive finds out that the connection is broken
			select {
			case <-stop:
				_ = f.confirm() // without it, the next start reads a little twice
				return
			case <-time.After(s.poll):
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	defer context.AfterFunc(ctx, func() { _ = conn.Conn().SetReadDeadline(time.Now()) })()

	err := f.receive(ctx)
	if err == nil && sp.atEnd != nil {
		if err := sp.atEnd(ctx); err != nil {
			return ofSink(ctx, err)
		}
	}
	_, atGap := errors.AsType[hidden](err)
	switch {
	case err == nil:
		return ofSink(ctx, s.sink.Flush(ctx))
	case s.run.Err() != nil:
		_ = s.sink.Flush(context.WithoutCancel(ctx)) // what is not stored is not confirmed
	case atGap:
		_ = s.sink.Flush(ctx) // otherwise what was judged would come again, and might be in doubt then
	}
	return fmt.Errorf("read slot %s: %w", sp.slot, err)
}

func (s *session) startReplication(ctx context.Context, conn *pgconn.PgConn, slot string, from pglogrepl.LSN) error {
	publication, err := s.stopConverting(ctx, conn)
	if err != nil {
		return err
	}
	if err := pglogrepl.StartReplication(ctx, conn, identifier(slot), from, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", "publication_names " + literal(identifier(publication))},
	}); err != nil {
		return fmt.Errorf("read slot %s: %w", slot, err)
	}
	return nil
}

// A streamError is one with which the server has ended a stream.
type streamError struct{ *pgconn.PgError }

func (e streamError) Unwrap() error { return e.PgError }

// confirm tells the server what it may forget, and asks how far it has read.
func (f *follower) confirm() error {
	stored := f.keeper.release(pglogrepl.LSN(f.stored.Load()))
	if err := f.conn.Conn().SetWriteDeadline(time.Now().Add(answerTime)); err != nil {
		return err
	}
	// Whichever process closes the gap must have met the skipped rows, or they count as deleted.
	if _, skipped := f.tally(); f.gapEnd != 0 && skipped > f.skippedBefore {
		stored = f.from
	}
	return pglogrepl.SendStandbyStatusUpdate(context.Background(), f.conn,
		pglogrepl.StandbyStatusUpdate{WALWritePosition: stored, ReplyRequested: true})
}

// receive reads messages up to the end of the span. It uses only the reading half of the connection.
func (f *follower) receive(ctx context.Context) error {
	for !f.ended {
		message, err := f.conn.Frontend().Receive()
		if _, isData := message.(*pgproto3.CopyData); !isData { // what came before it may end the span
			if err := f.takeHeld(ctx); err != nil || f.ended {
				return err
			}
		}
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.CopyData:
			if err := f.takeOrHold(ctx, m.Data); err != nil {
				return err
			}
		case *pgproto3.ErrorResponse:
			if m.Code == codeUndefined {
				return f.unpublished(ctx)
			}
			return streamError{pgconn.ErrorResponseToPgError(m)}
		case *pgproto3.NoticeResponse:
			if m.Routine == "LoadPublications" { // from version 18 on, the server skips such changes with a warning
				return f.unpublished(ctx)
			}
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return errors.New("the server shuts down")
		}
	}
	return nil
}

func (f *follower) unpublished(ctx context.Context) error {
	if f.audit != nil {
		f.audit.cut = true
		return nil
	}
	if f.backlog != nil {
		f.Log.Warn("the rest of the slot is a part of the gap: it has changes from a time without the publication", "publication", f.Publication)
		return nil
	}
	xid, err := f.publicationChanger(ctx)
	if err != nil {
		return err
	}
	if err := f.lookOut(ctx, origin{lsn: anyCommit, xid: xid}); err != nil {
		return err
	}
	return fatal{fmt.Errorf("slot %s has changes from a time without publication %s: run 'spex ingest drop-slot', and start again", f.slot, f.Publication)}
}

func (f *follower) take(ctx context.Context, data []byte) error {
	switch data[0] {
	case pglogrepl.PrimaryKeepaliveMessageByteID:
		alive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		// This moves the slot past the WAL of other tables and databases.
		if err == nil && !f.open {
			f.reached(alive.ServerWALEnd)
		}
		return err
	case pglogrepl.XLogDataByteID:
		wal, err := pglogrepl.ParseXLogData(data[1:])
		if err != nil {
			return err
		}
		message, err := pglogrepl.Parse(wal.WALData)
		if err != nil {
			return err
		}
		if err := f.intake.inspect(ctx, message); err != nil {
			return err
		}
		if begin, ok := message.(*pglogrepl.BeginMessage); ok && f.until != 0 && begin.FinalLSN >= f.until {
			f.reached(f.until)
			return nil
		}
		if err := f.sceptic.inspect(ctx, message); err != nil {
			return err
		}
		if err := f.fit.inspect(ctx, message); err != nil {
			return err
		}
		if err := f.decode(ctx, message); err != nil {
			return err
		}
		if commit, ok := message.(*pglogrepl.CommitMessage); ok {
			f.reached(commit.TransactionEndLSN)
		}
	}
	return nil
}

// reached notes that every transaction that commits before lsn is handed over.
func (f *follower) reached(lsn pglogrepl.LSN) {
	if f.until != 0 && lsn >= f.until {
		lsn, f.ended = f.until, true
	}
	if lsn > f.marked {
		f.marked = lsn
		f.sink.Mark(func() { f.stored.Store(uint64(lsn)) })
	}
}
