package fsm

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// Slots is the slots from First up to End, without End. A shard owns one such range. A split gives the upper part of it
// to a new shard, so the first slot of a shard never changes.
type Slots struct{ First, End uint32 }

// AllSlots returns every slot.
func AllSlots() Slots { return Slots{0, ring.Slots} }

// ChildSlots returns the slots that a split gives to the new shard.
func ChildSlots(s *statev1.Split) Slots { return Slots{s.GetFirst(), s.GetEnd()} }

// keptSlots returns the slots that a split leaves to the parent.
func keptSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetFirst()} }

// wholeSlots returns the slots of the parent before a split.
func wholeSlots(s *statev1.Split) Slots { return Slots{s.GetParentFirst(), s.GetEnd()} }

// leavesTwoShards reports whether both halves of a split have slots.
func leavesTwoShards(s *statev1.Split) bool {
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

// PlanSplits returns the splits that lead to the wanted number of shards, in their order, and the slots of the shards after them.
// Both lists of slots are by shard id, from 1.
func PlanSplits(slots []Slots, wanted uint32) (splits []*statev1.Split, after []Slots) {
	after = slices.Clone(slots)
	for next := NextSplits(after, wanted); len(next) > 0; next = NextSplits(after, wanted) {
		s := next[0]
		after[s.Parent-1] = keptSlots(s)
		splits, after = append(splits, s), append(after, ChildSlots(s))
	}
	return splits, after
}

// NextSplits returns the splits of which any one may come next, that of the largest shard first. It decides into how many equal
// pieces each shard must go, so that the largest piece is as small as possible. A split leaves half of the pieces on either side.
func NextSplits(slots []Slots, wanted uint32) (next []*statev1.Split) {
	if len(slots) == 0 || int(wanted) <= len(slots) {
		return nil
	}
	pieces := slices.Repeat([]int{1}, len(slots))
	for range int(min(wanted, ring.MaxShards)) - len(slots) {
		largest := 0
		for i, s := range slots {
			if s.Len()*pieces[largest] > slots[largest].Len()*pieces[i] {
				largest = i
			}
		}
		pieces[largest]++
	}
	for i, s := range slots {
		if n := pieces[i]; n > 1 {
			first := s.End - uint32(s.Len()*(n/2)/n)
			next = append(next, &statev1.Split{Parent: uint32(i + 1), Child: uint32(len(slots) + 1), ParentFirst: s.First, First: first, End: s.End})
		}
	}
	slices.SortStableFunc(next, func(a, b *statev1.Split) int { return cmp.Compare(wholeSlots(b).Len(), wholeSlots(a).Len()) })
	return next
}
