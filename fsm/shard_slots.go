package fsm

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// splitHistory has the splits that a shard took part in. They say which slots it owns. A shard without any need not know: no
// router has ever had another shard for its slots. The messages and the list are replaced, never changed.
type splitHistory struct {
	// origin has made the shard. In splits it has given slots away, the oldest first.
	origin *statev1.Split
	splits []*statev1.Split
	// dividing is set from the entry with a split until Divide.
	dividing *statev1.Split
}

func lineageOf(h *statev1.ShardHeader) splitHistory {
	return splitHistory{origin: h.GetOrigin(), splits: h.GetSplits(), dividing: h.GetDividing()}
}

func (l *splitHistory) slots() (slots Slots, known bool) {
	switch {
	case len(l.splits) > 0:
		return keptSlots(l.splits[len(l.splits)-1]), true
	case l.origin != nil:
		return ChildSlots(l.origin), true
	}
	return AllSlots(), false
}

// SlotsOf returns the slots that a snapshot of a shard has. If the shard has never taken part in a split, known is false, and
// the snapshot has Catalog.FirstSlots.
func SlotsOf(h *statev1.ShardHeader) (slots Slots, known bool) {
	l := lineageOf(h)
	return l.slots()
}

// Slots returns the slots that the shard owns: all, if it has never taken part in a split.
func (s *Shard) Slots() Slots {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	slots, _ := s.splitHistory.slots()
	return slots
}

// Splits returns the splits in which the shard has given slots away, the oldest first. The caller must not change them.
func (s *Shard) Splits() []*statev1.Split {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.splitHistory.splits
}

// Origin returns the split that has made the shard, or nil. The caller must not change it.
func (s *Shard) Origin() *statev1.Split {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.splitHistory.origin
}

// CheckOwned returns an error unless the shard owns an identifier. Slots never come back, so a read was of the right shard
// if CheckOwned returns nil after it.
func (s *Shard) CheckOwned(key Key) *Error {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.checkOwned(key)
}

func (s *Shard) checkOwned(key Key) *Error {
	slots, known := s.splitHistory.slots()
	if !known || brokenOwnership {
		return nil
	}
	slot := ring.SlotOf(key.Namespace, key.ID)
	if slots.Has(slot) {
		return nil
	}
	err := Errorf(typesv1.Reason_REASON_WRONG_TARGET, "the instance belongs to another shard since a split: try again")
	for _, split := range s.splitHistory.splits {
		if ChildSlots(split).Has(slot) {
			err.MovedTo = split.GetChild()
		}
	}
	return err
}

// refuseForeign returns an error for the request of a client about an identifier that the shard does not own. The commands that
// leaders make, such as verdicts and timeouts, need no refusal: they find nothing, and do nothing.
func (s *Shard) refuseForeign(cmd *statev1.Command) *Error {
	var key *statev1.Key
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_Step:
		key = kind.Step.GetKey()
	case *statev1.Command_MarkLostCommit:
		key = kind.MarkLostCommit.GetKey()
	case *statev1.Command_RefuseStep:
		key = kind.RefuseStep.GetStep().GetKey()
	case *statev1.Command_InitInstance:
		key = kind.InitInstance.GetKey()
	case *statev1.Command_MockInstance:
		key = kind.MockInstance.GetKey()
	case *statev1.Command_DeleteInstance:
		key = kind.DeleteInstance.GetKey()
	default:
		return nil
	}
	err := s.checkOwned(KeyOf(key))
	if err != nil && s.machine.erased.Number != 0 {
		s.machine.erased.Index = s.machine.index // the shard cannot tell whether the entry names an erased instance
	}
	return err
}
