package join

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/rows"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// mayMiss reports whether an unknown value may have kept the transaction from making a fact true for a row.
func (c *commit) mayMiss(m *mapping.Mapper, f *mapping.Fact, key uint64, n net) bool {
	before := c.unknownRows.take(key)
	if m.UnknownInRow(f, n.After, c.now()) == nil {
		return false
	}
	c.unknownRows.put(key, n.After)
	switch {
	case n.Inserted:
		before = ""
	case n.Known:
		before = n.Before
	}
	return m.MayMiss(f, before, n.After, c.then(), c.now())
}

// maxUnknownBytes bounds unknownRows, and entryBytes is what a row takes there beside its text.
const maxUnknownBytes, entryBytes = 16 << 20, 64

// unknownRows has the rows that had an unknown value at their last change, by onceKey. They stand in for the old rows that a table
// without REPLICA IDENTITY FULL does not send. The update of a forgotten row marks its instance.
type unknownRows struct {
	rows  map[uint64]rows.Row
	bytes int
}

// take removes a row and returns it, or "".
func (u *unknownRows) take(key uint64) rows.Row {
	row, has := u.rows[key]
	if has {
		delete(u.rows, key)
		u.bytes -= len(row) + entryBytes
	}
	return row
}

// put adds a row whose key is not there. If there is no room, it forgets all others.
func (u *unknownRows) put(key uint64, row rows.Row) {
	if u.rows == nil || u.bytes+len(row) > maxUnknownBytes {
		*u = unknownRows{rows: map[uint64]rows.Row{}}
	}
	u.rows[key] = row
	u.bytes += len(row) + entryBytes
}

// lost returns the marks for a row that may have made a fact true, and could not be mapped. By their key, a row marks an instance once
// however often it changes, and its step ends the mark.
func (c *commit) lost(m *mapping.Mapper, f *mapping.Fact, key uint64, n net) []*request {
	if f.Kind != mapping.Once {
		return nil
	}
	marks := m.LostFacts(f, n.After, c.record.Time, c.now())
	for _, mark := range marks {
		mark.Once = &typesv1.Once{Key: key}
		if !n.Inserted && m.KeptTime(f, n.Before, n.After) {
			mark.EventTime = timestamppb.New(c.record.Time)
		}
	}
	return marks
}

// lostDeletion returns the marks for a deleted row whose step could not be mapped.
func (c *commit) lostDeletion(m *mapping.Mapper, f *mapping.Fact, key uint64, n net) []*request {
	marks := c.takenBack(f, key, c.goingOn(m, m.LostFacts(f, n.Before, c.record.Time, c.then())))
	for _, mark := range marks {
		mark.Reading = &typesv1.Reading{Skipped: true}
	}
	return marks
}
