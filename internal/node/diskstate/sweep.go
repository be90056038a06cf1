package diskstate

import (
	"sync"
	"time"
)

const (
	// The machines of a budget sweep for at most 1/sweepShare of the time together, and pause for at least sweepPause after a step.
	sweepShare, sweepPause = 4, 10 * time.Millisecond
	// sweepDelay is the time from a split until any of them sweeps again. Splits come in series: the next one should have the
	// processors and the disk, and may leave more to sweep out of the same store.
	sweepDelay = 5 * time.Second
	// sweepTurn is how long the others wait for a machine that has begun a step.
	sweepTurn = time.Second
)

// sweeping says when the next step of a sweep may begin.
type sweeping struct {
	mu sync.Mutex // guards the fields below
	// afterStep is the end of the last turn or pause. held is one that no step shortens.
	afterStep, held time.Time
}

func (s *sweeping) delay() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = time.Now().Add(sweepDelay)
}

// begin returns how long to wait. If that is 0, the caller has the turn, and calls end.
func (s *sweeping) begin() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	wait := max(time.Until(s.held), time.Until(s.afterStep), 0)
	if wait == 0 {
		s.afterStep = time.Now().Add(sweepTurn)
	}
	return wait
}

// end returns the pause after a step.
func (s *sweeping) end(took time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	pause := max((sweepShare-1)*took, sweepPause)
	if s.afterStep = time.Now().Add(pause); took > sweepTurn && s.afterStep.After(s.held) {
		s.held = s.afterStep // another machine may have the turn by now, and end it with a shorter pause
	}
	return pause
}

// Divide completes the split of the last entry, which must have one, as the shard with this id, and begins to sweep out the other half.
func (m *Machine) Divide(id uint32) error {
	if _, err := m.shard.Checkpoint(); err != nil {
		return err
	}
	size, split := m.OwnBytes(), m.shard.Dividing()
	if err := m.shard.Divide(id); err != nil {
		return err
	}
	m.kept.Store(size * int64(m.shard.Slots().Len()) / int64(split.GetEnd()-split.GetParentFirst()))
	m.Sweep()
	return nil
}

// OwnBytes estimates how much of Bytes belongs to the slots of the shard. A machine that is opened in the middle of a sweep
// does not know, and returns Bytes. OwnBytes waits for no lock.
func (m *Machine) OwnBytes() int64 {
	if kept := m.kept.Load(); kept > 0 {
		return min(kept, m.Bytes())
	}
	return m.Bytes()
}

// Sweep makes the machine delete the records of other slots in the background, if it has any. Call it after a split.
func (m *Machine) Sweep() {
	if m.shard.Unswept() {
		m.sweeping.delay()
		m.unswept.Set()
	}
}

// Unswept reports whether the store may still have records of other slots.
func (m *Machine) Unswept() bool { return m.shard.Unswept() }

// sweepSome deletes some records of other slots, if it is the machine's turn. The result fires when the next ones are due, and is
// nil if none are left.
func (m *Machine) sweepSome() <-chan time.Time {
	if wait := m.sweeping.begin(); wait > 0 {
		return time.After(wait)
	}
	start, kept := time.Now(), m.kept.Load()
	more, err := m.shard.Sweep()
	switch pause := m.sweeping.end(time.Since(start)); {
	case err != nil:
		m.warn("could not delete the instances that a split has moved to another shard: the shard tries again", err)
		return time.After(lastRetry)
	case more:
		return time.After(pause)
	}
	m.kept.CompareAndSwap(kept, 0) // unless another split has come meanwhile
	return nil
}
