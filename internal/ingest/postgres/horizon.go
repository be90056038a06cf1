package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/sys/signal"
)

// A horizon says which commits queries see. The stream can have a commit earlier: for a moment on a busy server, and for as long as the
// commit waits for a synchronous standby. A look at the catalog would then miss what that transaction has done.
type horizon struct {
	// End is where the WAL ends.
	End pglogrepl.LSN
	// No transaction from Next on has ended, and neither have those in Open.
	Next uint32
	Open []uint32
}

const horizonSQL = `select pg_current_wal_flush_lsn() - '0/0' as end, pg_snapshot_xmax(s)::xid::text::int8 as next,
  array(select pg_snapshot_xip(s)::xid::text::int8) as open from pg_current_snapshot() s`

func (h horizon) shows(xid uint32) bool { return follows(h.Next, xid) && !slices.Contains(h.Open, xid) }

func (h horizon) has(commit origin) bool { return commit.lsn < h.End && h.shows(commit.xid) }

// awaitVisible returns the present horizon, once that shows a transaction of the stream. xid may be 0.
func (s *session) awaitVisible(ctx context.Context, xid uint32) (horizon, error) {
	for tries := 1; ; tries++ {
		h, err := queryRow[horizon](ctx, s.db, horizonSQL)
		if err != nil || xid == 0 || h.shows(xid) {
			return h, err
		}
		const triesInAPoll = 20
		if tries == patience*triesInAPoll {
			s.Log.Warn("waiting for a commit to become visible: look for an absent standby of synchronous_standby_names", "transaction", xid)
		}
		if err := signal.Sleep(ctx, s.poll/triesInAPoll); err != nil {
			return h, err
		}
	}
}

// publicationChanger returns the transaction that drops or changes the publication as queries see it, or 0. The stream does not name the
// transaction in which it misses the publication.
func (s *session) publicationChanger(ctx context.Context) (uint32, error) {
	const sql = "select (select xmax::text::int8 from pg_publication where pubname = $1) as xid"
	row, err := queryRow[struct{ XID uint32 }](ctx, s.db, sql, s.Publication)
	return row.XID, err
}
