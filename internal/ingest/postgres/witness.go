package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// recurs reports whether a slot has a transaction that was read before. It has not if the database went back together with the slot,
// as by a snapshot of its disk, and has written other things since. The slot stays where it is.
// If ingest was killed, and the disk went back to a moment in the five seconds before the kill, only a comparison finds the gap.
func (s *session) recurs(ctx context.Context, slot string, w witness) (bool, error) {
	conn, err := s.connect(ctx, true)
	if err != nil {
		return false, err
	}
	if err := s.startReplication(ctx, conn, slot, w.LSN); err != nil {
		hangUp(conn)
		return false, err
	}
	next, err := nextCommit(ctx, conn, w.LSN)
	if s.letGo(ctx, conn); err != nil {
		return false, fmt.Errorf("read slot %s: %w", slot, err)
	}
	return next == w, nil
}

// nextCommit returns the first transaction of a stream, or none once the server has passed an LSN.
func nextCommit(ctx context.Context, conn *pgconn.PgConn, at pglogrepl.LSN) (witness, error) {
	for {
		brief, cancel := context.WithTimeout(ctx, 4*answerTime)
		message, err := conn.ReceiveMessage(brief)
		if cancel(); err != nil {
			return witness{}, err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return witness{}, streamError{pgconn.ErrorResponseToPgError(m)}
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return witness{}, errors.New("the server shuts down")
		case *pgproto3.CopyData:
			if m.Data[0] == pglogrepl.XLogDataByteID {
				return beginOf(m.Data[1:])
			}
			alive, err := pglogrepl.ParsePrimaryKeepaliveMessage(m.Data[1:])
			if err != nil || alive.ServerWALEnd > at {
				return witness{}, err
			}
			if err := pglogrepl.SendStandbyStatusUpdate(ctx, conn, pglogrepl.StandbyStatusUpdate{}); err != nil {
				return witness{}, err
			}
		}
	}
}

func beginOf(data []byte) (witness, error) {
	wal, err := pglogrepl.ParseXLogData(data)
	if err != nil {
		return witness{}, err
	}
	message, err := pglogrepl.Parse(wal.WALData)
	if begin, ok := message.(*pglogrepl.BeginMessage); ok {
		return witness{begin.FinalLSN, begin.CommitTime.UnixMicro()}, nil
	}
	return witness{}, err
}
