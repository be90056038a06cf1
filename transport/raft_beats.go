package transport

import "time"

// beats makes the heartbeats of all groups to one peer travel together. peerLink.mu guards it.
//
// Raft sends the heartbeats of each group at random moments, and every message wakes two processes
// that may otherwise sleep. So a heartbeat waits until the last one of its group is Timing.Beat old, or
// until the heartbeat of another group must leave. The answers then arrive together, and Raft begins its
// next pauses at the same time. With a Timing.Beat that is not above the pauses that Raft makes itself,
// no pause becomes longer.
type beats struct {
	queue []byte              // the heartbeats that wait, encoded
	sends []sentBeat          // the same heartbeats, for last
	last  map[uint32]sentBeat // by group: the last heartbeat that left
	due   time.Time           // when the queue leaves; zero if it is empty
	timer *time.Timer         // fires at due
}

type sentBeat struct {
	group uint32
	term  uint64
	at    time.Time
}

// add notes that a heartbeat is about to be appended to the queue, and returns how long it may wait
// there. The first heartbeat of a term does not wait, and takes the others along.
func (b *beats) add(group uint32, term uint64, pause time.Duration) time.Duration {
	b.sends = append(b.sends, sentBeat{group: group, term: term})
	now, delay := time.Now(), time.Duration(0)
	if last, ok := b.last[group]; ok && last.term == term && now.Sub(last.at) < pause {
		delay = pause - now.Sub(last.at)
		// All nodes prefer the same moments. Then a node sends to all its peers, and hears from them, in
		// one go. This needs no exact clock: it only saves wake-ups.
		if early := delay - time.Duration(now.Add(delay).UnixNano())%pause; early > 0 {
			delay = early
		}
	}
	if due := now.Add(delay); b.due.IsZero() || due.Before(b.due) {
		b.due = due
		if delay > 0 {
			b.timer.Reset(delay)
		}
	}
	return delay
}

// take appends the queue to a message if it is due.
func (b *beats) take(message []byte) []byte {
	now := time.Now()
	if b.due.IsZero() || now.Before(b.due) {
		return message
	}
	for _, s := range b.sends {
		s.at = now
		b.last[s.group] = s
	}
	message = append(message, b.queue...)
	b.queue, b.sends, b.due = b.queue[:0], b.sends[:0], time.Time{}
	return message
}
