package guess

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
)

// The database's clock times the commits, and the application's clock may write the times in the rows. If that one is ahead, work that
// is due at once seems to be scheduled, and scheduled work seems to start early.

// isTimeOfCommit reports whether a time lies within a minute of the commit of a change, so that a clock may have read it for that change.
func isTimeOfCommit(at time.Time, change schema.Change) bool {
	return change.Time.Sub(at).Abs() < leastLimit
}

// lead returns how far the clock that writes the rows is ahead of the database's. It is never negative, since a time before its commit
// may also come from a long transaction.
func (c *clock) lead() time.Duration {
	inserts := where(c.seen.changes, func(change schema.Change) bool { return change.Before == nil })
	return max(0, medianLead(inserts, c.created), medianLead(c.seen.changesOf(c.Since.Column), c.Since.Column))
}

// medianLead returns how far the times that changes wrote to a column lie after their commits, or 0 if too few show that.
func medianLead(changes []schema.Change, column string) time.Duration {
	var leads []time.Duration
	for _, change := range changes {
		if at := sampledTime(change.After[column]); isTimeOfCommit(at, change) {
			leads = append(leads, at.Sub(change.Time))
		}
	}
	if len(leads) < few {
		return 0
	}
	slices.Sort(leads)
	return leads[len(leads)/2]
}

// advance moves the end of the watch and its commits to a clock that is ahead.
func (c *clock) advance(lead time.Duration) {
	c.now = c.now.Add(lead)
	c.changes = slices.Clone(c.seen.changes)
	for i, change := range c.changes {
		c.changes[i].Time = change.Time.Add(lead)
	}
}
