package machine

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// Slots is the range of slots [First, End). A slot is one of the 16,384 hash values of identifiers, and a shard owns one such range. A
// split gives the upper part of it to a new shard, so the first slot of a shard never changes.
type Slots struct{ First, End uint32 }

// AllSlots returns the range of all 16,384 slots, which covers every identifier.
func AllSlots() Slots { return Slots{0, ring.Slots} }

// ChildSlots returns the slots that the split of a shard gives to the new shard: the upper part of the old range.
func ChildSlots(s *statev1.Split) Slots { return Slots{s.GetFirst(), s.GetEnd()} }

// KeptSlots returns the slots that a shard keeps when it is split: the lower part of its range.
func KeptSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetFirst()} }

// WholeSlots returns all slots that a shard owned before it was split.
func WholeSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetEnd()} }

// LeavesTwoShards reports whether the split of a shard leaves at least one slot to both the old and the new shard, and names only slots
// that exist.
func LeavesTwoShards(s *statev1.Split) bool {
	return s.GetParentFirst() < s.GetFirst() && s.GetFirst() < s.GetEnd() && s.GetEnd() <= ring.Slots
}

// Len returns the number of slots in the range.
func (s Slots) Len() int { return max(int(s.End)-int(s.First), 0) }

// Has reports whether a slot is in the range.
func (s Slots) Has(slot uint16) bool { return s.First <= uint32(slot) && uint32(slot) < s.End }

// Owns reports whether an identifier hashes to a slot in the range, so that a shard with these slots keeps its instance.
func (s Slots) Owns(key Key) bool {
	return s == AllSlots() || s.Has(ring.SlotOf(key.Namespace, key.ID))
}

// Overlap returns the slots that both ranges have. Its Len is 0 if there are none.
func (s Slots) Overlap(o Slots) Slots {
	first := max(s.First, o.First)
	return Slots{first, max(first, min(s.End, o.End))}
}
