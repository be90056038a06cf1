package outbox

import (
	"errors"
	"time"
)

// stallAfter is how long a relay may get nothing done. It allows for two watches for a rival, and for an election in Spex.
const stallAfter = 15 * time.Second

var errStalled = errors.New("the relay delivers nothing although rows wait, and lets another copy take over: " +
	"look for locks, triggers and policies on the table, at the proxies on the way to it, and at 'spex cluster status'")

// A sighting is what the holder of the lease has found in the table.
type sighting struct {
	// first is the number of the first committed row that waits, or 0.
	first int64
	// pages counts the pages that are done. It is 0 unless rows wait for other sources: only then may the first row stay.
	pages int64
	// overtaken is set while the reader has not resumed its work on this table and server.
	overtaken bool
}

// A stall notices a holder that gets nothing done, whatever the cause. It is for the goroutine of the lease.
type stall struct {
	// last is the sighting of the last progress, and since its time.
	last  sighting
	since time.Time
	// begun is set from stallAfter without progress until the next progress, also while another copy has the lease.
	begun bool
	// turn is how long the holder keeps the lease without progress, counted from since. It doubles with each turn that was not enough,
	// so that two copies do not keep each other from a long task.
	turn time.Duration
}

// takeOver begins a turn with the lease.
func (s *stall) takeOver(now time.Time) {
	s.since = now
	if s.begun {
		s.turn = min(2*s.turn, time.Hour)
	} else {
		s.turn = stallAfter
	}
}

// look takes a sighting, and reports whether the stall begins with it.
func (s *stall) look(now time.Time, seen sighting) bool {
	moved := seen.first != s.last.first || seen.pages != s.last.pages
	idle := seen.first == 0 && !seen.overtaken
	if moved || idle {
		*s = stall{last: seen, since: now, turn: stallAfter}
		return false
	}
	begins := !s.begun && now.Sub(s.since) >= stallAfter
	s.begun = s.begun || begins
	return begins
}

// isTurnOver reports whether the holder should let its lease run out.
func (s *stall) isTurnOver(now time.Time) bool { return s.begun && now.Sub(s.since) >= s.turn }
