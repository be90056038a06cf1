package ring

import (
	"fmt"

	"github.com/spexio/spex/internal/wire/slot"
)

// Slots is the number of slots into which instances are hashed.
const Slots = slot.Count

// SlotOf returns the slot of an instance; see slot.Of.
func SlotOf(namespace, id string) uint16 { return slot.Of(namespace, id) }

// SlotTable has the shard of each slot. It is immutable. Its zero value has no slots.
type SlotTable struct {
	shards []uint32
}

// NewSlotTable spreads the slots over shards 1..shards in contiguous ranges
// whose lengths differ by one at most. A number outside 1..MaxShards is an error
// that wraps ErrArgument.
func NewSlotTable(shards int) (SlotTable, error) {
	if shards < 1 || shards > MaxShards {
		return SlotTable{}, fmt.Errorf("%w: %d shards: want 1 to %d", ErrArgument, shards, MaxShards)
	}
	t := SlotTable{shards: make([]uint32, Slots)}
	for s := range t.shards {
		t.shards[s] = uint32(s*shards/Slots) + 1
	}
	return t, nil
}

// Shard returns the shard of a slot, and 0 if the table has no such slot.
func (t SlotTable) Shard(slot uint16) uint32 {
	if int(slot) >= len(t.shards) {
		return 0
	}
	return t.shards[slot]
}

// ShardOf returns the shard that serves an instance, and 0 for the zero table.
func (t SlotTable) ShardOf(namespace, id string) uint32 {
	return t.Shard(SlotOf(namespace, id))
}

// SlotRange is a run of consecutive slots, both ends included, of one shard.
type SlotRange struct {
	First, Last uint16
	Shard       uint32
}

// Ranges returns the table as a list of ranges, in order of slot. Neighbouring slots of one shard
// are in one range.
func (t SlotTable) Ranges() []SlotRange {
	var out []SlotRange
	for slot, shard := range t.shards {
		if n := len(out); n > 0 && out[n-1].Shard == shard {
			out[n-1].Last = uint16(slot)
			continue
		}
		out = append(out, SlotRange{First: uint16(slot), Last: uint16(slot), Shard: shard})
	}
	return out
}
