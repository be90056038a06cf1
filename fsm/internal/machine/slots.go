package machine

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// Slots is the range of slots [First, End). A slot is one of the 16,384 hash values of identifiers, and a shard owns one such range. A
// split gives the upper part of it to a new shard, so the first slot of a shard never changes.
type Slots struct{ First, End uint32 }

// AllSlots returns every slot.
func AllSlots() Slots { return Slots{0, ring.Slots} }

// ChildSlots returns the slots that a split gives to the new shard.
func ChildSlots(s *statev1.Split) Slots { return Slots{s.GetFirst(), s.GetEnd()} }

// KeptSlots returns the slots that a split leaves to the parent.
func KeptSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetFirst()} }

// WholeSlots returns the slots of the parent before a split.
func WholeSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetEnd()} }

// LeavesTwoShards reports whether both halves of a split have slots.
func LeavesTwoShards(s *statev1.Split) bool {
	return s.GetParentFirst() < s.GetFirst() && s.GetFirst() < s.GetEnd() && s.GetEnd() <= ring.Slots
}

// Len returns the number of slots.
func (s Slots) Len() int { return max(int(s.End)-int(s.First), 0) }

// Has reports whether a slot is in the range.
func (s Slots) Has(slot uint16) bool { return s.First <= uint32(slot) && uint32(slot) < s.End }

// Owns reports whether the slot of an identifier is in the range.
func (s Slots) Owns(key Key) bool {
	return s == AllSlots() || s.Has(ring.SlotOf(key.Namespace, key.ID))
}

// Overlap returns the slots that both ranges have. Its Len is 0 if there are none.
func (s Slots) Overlap(o Slots) Slots {
	first := max(s.First, o.First)
	return Slots{first, max(first, min(s.End, o.End))}
}
