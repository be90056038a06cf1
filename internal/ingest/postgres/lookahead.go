package postgres

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/text/wording"
)

const (
	// maxAhead bounds the bytes of the messages that wait for the commit of their transaction.
	maxAhead = 256 << 10
	// walHeader is the length of what stands before a message of pgoutput: the kind, two positions and a time.
	walHeader = 1 + 3*8
)

// lookahead holds the messages of a transaction until its commit, so that its first step can already say what the transaction changed.
// That causes no wait, since the server sends only transactions that have committed.
type lookahead struct {
	// held has the messages one after the other, and ends has where each of them ends.
	held      []byte
	ends      []int
	counts    []changeCount
	committed bool
}

// changeCount counts the changes of one kind in one table.
type changeCount struct {
	table uint32
	kind  pglogrepl.MessageType
	rows  int
}

var changeNames = map[pglogrepl.MessageType]string{
	pglogrepl.MessageTypeInsert: "insert", pglogrepl.MessageTypeUpdate: "update", pglogrepl.MessageTypeDelete: "delete",
}

// hold keeps a copy of a message if it begins a transaction, or if earlier messages are held. It reports whether it has.
func (a *lookahead) hold(data []byte) bool {
	var kind pglogrepl.MessageType
	if len(data) > walHeader+4 && data[0] == pglogrepl.XLogDataByteID {
		kind = pglogrepl.MessageType(data[walHeader])
	}
	if len(a.ends) == 0 && kind != pglogrepl.MessageTypeBegin {
		return false
	}
	a.held = append(a.held, data...)
	a.ends = append(a.ends, len(a.held))
	a.committed = kind == pglogrepl.MessageTypeCommit
	if changeNames[kind] != "" {
		a.count(binary.BigEndian.Uint32(data[walHeader+1:]), kind)
	}
	return true
}

func (a *lookahead) count(table uint32, kind pglogrepl.MessageType) {
	for i, c := range a.counts {
		if c.table == table && c.kind == kind {
			a.counts[i].rows++
			return
		}
	}
	a.counts = append(a.counts, changeCount{table, kind, 1})
}

// changes says what the held messages change. It names no rows, since an erasure could not find them in the steps of other instances.
func (a *lookahead) changes(tables []*table) string {
	var parts []string
	for _, c := range a.counts {
		name := "another table"
		if i := slices.IndexFunc(tables, func(t *table) bool { return t.OID == c.table }); i >= 0 {
			name = tables[i].Name
		}
		parts = append(parts, name+": "+wording.Count(c.rows, changeNames[c.kind]))
	}
	if !a.committed {
		parts = append(parts, "perhaps more")
	}
	return strings.Join(parts, "; ")
}

// takeOrHold takes a message of the stream, now or at the commit of its transaction.
func (f *follower) takeOrHold(ctx context.Context, data []byte) error {
	if held := f.ahead.hold(data); !held {
		return f.take(ctx, data)
	}
	if f.ahead.committed || len(f.ahead.held) > maxAhead {
		return f.takeHeld(ctx)
	}
	return nil
}

// takeHeld takes the messages that are held, up to the end of the span.
func (f *follower) takeHeld(ctx context.Context) error {
	a := f.ahead
	if len(a.ends) == 0 {
		return nil
	}
	f.ahead = lookahead{held: a.held[:0], ends: a.ends[:0], counts: a.counts[:0]}
	if cap(a.held) > 2*maxAhead { // one row may be huge
		f.ahead.held = nil
	}
	f.transaction.Changes = a.changes(f.tables)
	start := 0
	for _, end := range a.ends {
		if err := f.take(ctx, a.held[start:end:end]); err != nil || f.ended {
			return err
		}
		start = end
	}
	return nil
}
