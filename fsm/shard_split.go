package fsm

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/stage"
	"github.com/spexio/spex/internal/verdict/impact"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A split takes effect at the end of its log entry. Apply only notes it. The owner of the machine then copies the state,
// and calls Divide on the original and on the copy. Each keeps its half of what belongs to an identifier: the records with
// their requests, deadlines and positions, the held steps, and the steps that await a verdict. Both keep what judges steps
// and refuses late requests: time, specifications, models, marks. Only the parent keeps what is summed over all shards or
// read once: counts, deviations, reports and the outbox.

// errUndivided is the error for an entry that arrives between a split and Divide.
var errUndivided = errors.New("the shard was split by the last log entry, and has not been divided")

// applySplit notes a split. A repetition changes nothing.
func (s *Shard) applySplit(c *statev1.Split) Result {
	same := func(o *statev1.Split) bool { return o.GetChild() == c.GetChild() }
	switch slots, known := s.splitHistory.slots(); {
	case s.machine.level < LevelSplit:
		return refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "a split needs feature level %d: upgrade all nodes first", LevelSplit)
	case c.GetChild() <= c.GetParent() || !leavesTwoShards(c):
		return refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the split of shard %d does not make a new shard with slots", c.GetParent())
	case same(s.splitHistory.dividing) || slices.ContainsFunc(s.splitHistory.splits, same):
		return Result{}
	case s.splitHistory.dividing != nil || known && slots != wholeSlots(c):
		return refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "shard %d does not own the slots %d to %d that the split divides", c.GetParent(), c.GetParentFirst(), c.GetEnd()-1)
	}
	s.splitHistory.dividing = proto.CloneOf(c)
	s.splitHistory.dividing.Index = s.machine.index
	return Result{}
}

// Dividing returns the split of the last entry until Divide is called, and otherwise nil. Meanwhile the shard still has both
// halves, and applies no entry. The caller must not change the message.
func (s *Shard) Dividing() *statev1.Split {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.splitHistory.dividing
}

// Divide completes the split of the last entry, if there is one: the machine becomes the shard with the given id, which is the
// child or else the parent. The time that it takes after a checkpoint does not depend on the number of instances. Only the
// goroutine that calls Apply may call it.
func (s *Shard) Divide(id uint32) error {
	if s.Dividing() == nil {
		return nil
	}
	if _, err := s.Checkpoint(); err != nil {
		return err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	split := proto.CloneOf(s.splitHistory.dividing)
	// A shard that was recovered may repeat a split that it has lost, together with the last reports before it. Watches wait for their ids.
	numbers := s.judge.reports.Numbers()
	split.LastReport = max(split.GetLastReport(), s.judge.reports.Last())
	numbers.Next = split.GetLastReport() + 1
	s.judge.reports.SetNumbers(numbers)
	if id == split.GetChild() {
		s.splitHistory = splitHistory{origin: split}
		s.leaveToParent()
	} else {
		s.splitHistory = splitHistory{origin: s.splitHistory.origin, splits: append(slices.Clip(s.splitHistory.splits), split)}
	}
	slots, _ := s.splitHistory.slots()
	for _, h := range s.held.Items() {
		if !slots.Owns(h.key) {
			s.setHeld(h.key, nil)
		}
	}
	for _, w := range s.judge.awaiting.Items() {
		if !slots.Owns(w.ref.Key) {
			s.judge.awaiting.Delete(w)
		}
	}
	s.narrow(slots)
	return nil
}

// leaveToParent drops what a child must not have a second time.
func (s *Shard) leaveToParent() {
	s.machine.ledTerm, s.machine.stage = 0, stage.Stage{}
	s.judge.catalogQueue.Clear()
	s.judge.tallies.Zero()
	s.judge.ledger = s.judge.ledger.ForChild()
	s.judge.impact.counts = impact.NewCounters()
	old := s.judge.reports.Numbers()
	s.judge.reports = reports.New()
	s.judge.reports.SetNumbers(reports.Numbers{Next: 1, Retention: old.Retention, TimeoutsApart: old.TimeoutsApart})
	for _, version := range s.sortedSpecs() {
		version.deviations.Clear()
		clear(version.unshared)
		version.overflow = nil
		for i := range version.ruleCounts {
			version.ruleCounts[i] = &typesv1.RuleCounts{}
		}
	}
}
