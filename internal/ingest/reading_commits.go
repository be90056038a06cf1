package ingest

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// readingsAtOnce is how many readings of commits are allocated together.
const readingsAtOnce = 256

// commitReadings makes the readings of committed changes, without an allocation for each step. The zero value is ready.
type commitReadings struct {
	// last has the newest reading of each kind, and the plain reading that it was made from.
	last  [allReadings]struct{ plain, made *typesv1.Reading }
	spare []typesv1.Reading
}

// of returns the reading plain with the database and the commit of a record. Steps share the result.
func (c *commitReadings) of(kind int, plain *typesv1.Reading, r *source.Record, eventTime *timestamppb.Timestamp) *typesv1.Reading {
	var commit int64
	if r.Database != 0 && (eventTime == nil || !eventTime.AsTime().Equal(r.Time)) {
		commit = r.Time.UnixNano()
	}
	last := &c.last[kind]
	sameCommit := last.made.GetDatabase() == r.Database && last.made.GetCommitTime() == commit && last.made.GetLogPlace() == r.LogPlace
	if last.plain == plain && sameCommit {
		return last.made
	}
	if len(c.spare) == 0 {
		c.spare = make([]typesv1.Reading, readingsAtOnce)
	}
	last.plain, last.made, c.spare = plain, &c.spare[0], c.spare[1:]
	copyShared(last.made, plain)
	last.made.Database, last.made.CommitTime, last.made.LogPlace = r.Database, commit, r.LogPlace
	return last.made
}

// rowReadings makes the readings of the rows of an outbox. The zero value is ready.
type rowReadings struct {
	plain, made *typesv1.Reading
	delivery    source.Delivery
}

// of returns the reading plain with a delivery. Steps share the result.
func (c *rowReadings) of(plain *typesv1.Reading, d source.Delivery) *typesv1.Reading {
	if c.plain != plain || c.delivery != d {
		*c = rowReadings{plain, &typesv1.Reading{}, d}
		copyShared(c.made, plain)
		c.made.Outbox, c.made.Round, c.made.OtherSources, c.made.OthersStored = d.Outbox, d.Round, d.Others, d.OthersStored
	}
	return c.made
}
