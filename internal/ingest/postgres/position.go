package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
)

// A history is the WAL of a server, with the timelines that led to its present one.
type history struct {
	system   string
	timeline uint64
	// database is the Record.Database of the changes that the session reads.
	database uint32
	// walEnd is where the WAL ended when the session began.
	walEnd pglogrepl.LSN
	// lift is that of the memo.
	lift uint64
	// earlier has the timelines before, the oldest first.
	earlier []timeline
}

type timeline struct {
	id  uint64
	end pglogrepl.LSN
}

// readHistory takes a connection for replication.
func readHistory(ctx context.Context, conn *pgconn.PgConn) (history, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	id, err := pglogrepl.IdentifySystem(ctx, conn)
	if err != nil {
		return history{}, fmt.Errorf("identify the server: %w", err)
	}
	h := history{system: id.SystemID, timeline: uint64(id.Timeline), walEnd: id.XLogPos, database: source.DatabaseOf(id.SystemID, id.DBName)}
	if id.Timeline == 1 {
		return h, nil
	}
	file, err := pglogrepl.TimelineHistory(ctx, conn, id.Timeline)
	const noFile = "58P01" // as after pg_resetwal, where no earlier WAL is left either
	if err != nil && codeOf(err) != noFile {
		return h, fmt.Errorf("read the history of timeline %d: %w", id.Timeline, err)
	}
	for line := range strings.Lines(string(file.Content)) {
		var t timeline
		if _, err := fmt.Sscanf(line, "%d", &t.id); err != nil {
			continue // an empty line or a comment
		}
		if t.end, err = pglogrepl.ParseLSN(append(strings.Fields(line), "")[1]); err != nil {
			return h, fmt.Errorf("read the history of timeline %d: %w", id.Timeline, err)
		}
		h.earlier = append(h.earlier, t)
	}
	return h, nil
}

// position returns that of the nth change of the transaction that commits at lsn; a snapshot
// at lsn has n = 0. The LSNs of rows are of no use: they are neither unique nor in commit order.
//
// The timeline of the commit counts first, because a promoted standby writes again at the
// LSNs that it had not received. So the 120 bits are 24 of timeline, 64 of LSN, and 32 of n.
// A database that goes back may use a timeline again, and then the lift keeps the positions growing.
func (h history) position(stream string, lsn pglogrepl.LSN, n uint32) source.Position {
	id := h.timeline
	for _, t := range h.earlier {
		if lsn < t.end {
			id = t.id
			break
		}
	}
	return source.Position{Stream: stream, Offset: (h.lift+id)<<40 | uint64(lsn)>>24, Index: uint64(lsn)&(1<<24-1)<<32 | uint64(n)}
}

// placeOfPosition is the inverse of position without a lift.
func placeOfPosition(p source.Position) (timeline uint64, lsn pglogrepl.LSN) {
	return p.Offset >> 40, pglogrepl.LSN(p.Offset<<24 | p.Index>>32)
}

// lacks reports whether a history is without some of the WAL that a timeline had before an LSN.
func (h history) lacks(id uint64, lsn pglogrepl.LSN) bool {
	if i := slices.IndexFunc(h.earlier, func(t timeline) bool { return t.id == id }); i >= 0 {
		return lsn > h.earlier[i].end
	}
	return id != h.timeline || lsn > h.walEnd
}
