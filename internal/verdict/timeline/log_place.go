package timeline

import (
	"cmp"
	"time"
)

// A LogPlace is where a transaction stands in the log of its database. The zero value is no place.
type LogPlace struct {
	// Log identifies the log, since a database begins another after a failover. The places of one log are ordered by Major, then by Minor.
	Log          uint32
	Major, Minor uint64
}

// MaxCommitDelay is how long after its time a change is taken to be committed at most. MySQL and MariaDB date a change by the second in
// which its statement began, and the statement may then wait for a lock.
const MaxCommitDelay = int64(5 * time.Minute)

// A Commit is what a step tells about the transaction that has made it. Database is 0 if the step is no change of a database.
type Commit struct {
	Database uint16
	Time     int64
	Place    LogPlace
}

func (s *Step) commit() Commit { return Commit{s.Database, s.Commit, s.Place} }

// Is reports whether c and o are one transaction: they have one place, or else none and one time.
func (c Commit) Is(o Commit) bool {
	oneDatabase := c.Database != 0 && c.Database == o.Database
	return oneDatabase && c.Place == o.Place && (c.Place.Log != 0 || c.Time == o.Time)
}

// CompareInLog compares two commits by their places, like cmp.Compare. known is false, and order 0, unless both are in one log. That also
// holds if the times contradict the places by more than MaxCommitDelay, as they do when a log has begun anew.
func (c Commit) CompareInLog(o Commit) (order int, known bool) {
	if c.Place.Log == 0 || c.Place.Log != o.Place.Log || c.Database != o.Database {
		return 0, false
	}
	order = cmp.Or(cmp.Compare(c.Place.Major, o.Place.Major), cmp.Compare(c.Place.Minor, o.Place.Minor))
	if int64(order)*(o.Time-c.Time) > MaxCommitDelay {
		return 0, false
	}
	return order, true
}

// Before reports whether c has an earlier place in the log than o, or else, where places do not tell, an earlier time.
func (c Commit) Before(o Commit) bool {
	order, _ := c.CompareInLog(o)
	return cmp.Or(order, cmp.Compare(c.Time, o.Time)) < 0
}
