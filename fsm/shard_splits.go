package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// A split gives the upper slots of a parent shard to a new child shard, and takes effect at the end of its log entry. Apply only records
// it. The code that runs the replica then copies the shard's state, and calls Shard.Divide on the original and on the copy, which makes one
// the parent and the other the child.
//
//   - Each keeps its half of what belongs to an identifier: the records with their requests, deadlines and positions, the held steps, and
//     the steps that await a verdict.
//   - Both keep what judges steps and refuses late requests: the time, specifications, models and high-water marks.
//   - Only the parent keeps what is summed over all shards or read once: counts, deviations, reports and the catalog queue.

// errUndivided is the error for a log entry that arrives in the middle of a split: after the split's entry, but before the shard has given
// up the other half of its slots (Shard.Divide).
var errUndivided = errors.New("the shard was split by the last log entry, and has not been divided")

// pastShardSplits has the splits that a shard took part in, which say which slots it owns. A shard without any need not know its slots:
// they have never had another owner, so no request for other slots is routed to it. The splits and their list are replaced, never changed.
type pastShardSplits struct {
	// origin is the split that has made the shard, or nil. splits has those in which it has given slots away, the oldest first.
	origin *statev1.Split
	splits []*statev1.Split
	// dividing is the split that the last log entry has recorded, for as long as the shard still has the slots of both parent and child. It
	// is nil once Shard.Divide has completed the split.
	dividing *statev1.Split
}

// splitHistoryOf returns the splits that the header of a shard's snapshot lists.
func splitHistoryOf(h *statev1.ShardHeader) pastShardSplits {
	return pastShardSplits{origin: h.GetOrigin(), splits: h.GetSplits(), dividing: h.GetDividing()}
}

// slots returns the slots that the shard owns. If it has never taken part in a split, it returns all slots, and known is false.
func (h *pastShardSplits) slots() (slots machine.Slots, known bool) {
	switch {
	case len(h.splits) > 0:
		return machine.KeptSlots(h.splits[len(h.splits)-1]), true
	case h.origin != nil:
		return machine.ChildSlots(h.origin), true
	}
	return machine.AllSlots(), false
}

// SlotsOf returns the slots of a shard from the header of its snapshot. If the shard has never taken part in a split, the header does not
// tell, and known is false. The shard then still has the slots with which it began, which the catalog knows (Catalog.FirstSlots).
func SlotsOf(h *statev1.ShardHeader) (slots machine.Slots, known bool) {
	history := splitHistoryOf(h)
	return history.slots()
}

// Slots returns the slots that the shard owns: all, if it has never taken part in a split.
func (s *Shard) Slots() machine.Slots {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	slots, _ := s.pastSplits.slots()
	return slots
}

// Splits returns the splits in which the shard has given slots away, the oldest first. The caller must not change them.
func (s *Shard) Splits() []*statev1.Split {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.pastSplits.splits
}

// Origin returns the split that has made the shard, or nil. The caller must not change it.
func (s *Shard) Origin() *statev1.Split {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.pastSplits.origin
}

// CheckOwned returns an error unless the shard owns the slot of an identifier. A slot that a split has given away never comes back. So a
// reader that gets nil after it has read the identifier knows that it has read from the right shard.
func (s *Shard) CheckOwned(key machine.Key) *refusal.Error {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.checkOwned(key)
}

// checkOwned returns an error unless the shard owns the slot of an identifier. If a split of this shard has given the slot away, the error
// names the child shard that got it. The caller holds the lock.
func (s *Shard) checkOwned(key machine.Key) *refusal.Error {
	slots, known := s.pastSplits.slots()
	if !known || brokenOwnership {
		return nil
	}
	slot := ring.SlotOf(key.Namespace, key.ID)
	if slots.Has(slot) {
		return nil
	}
	err := refusal.Errorf(typesv1.Reason_REASON_WRONG_TARGET, "the instance belongs to another shard since a split: try again")
	for _, split := range s.pastSplits.splits {
		if machine.ChildSlots(split).Has(slot) {
			err.MovedTo = split.GetChild()
		}
	}
	return err
}

// refuseIfNotOwned returns an error for a client's command about an identifier that the shard does not own. The commands that leaders make,
// such as verdicts and timeouts, need no refusal: they find nothing, and do nothing.
func (s *Shard) refuseIfNotOwned(cmd *statev1.Command) *refusal.Error {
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
	err := s.checkOwned(machine.KeyOf(key))
	if err != nil && s.machine.LastErasure.Number != 0 {
		// The refused log entry may name an erased instance, which the shard cannot tell for an identifier that it does not own. So the
		// shard remembers the entry's index: the Raft log must be cut up to there before no file has the erased identifier.
		s.machine.LastErasure.Index = s.machine.Index
	}
	return err
}

// applySplit checks the command that splits the shard, and records the split. The shard gives up its slots only afterwards, in
// Shard.Divide. A repetition of the command changes nothing.
func (s *Shard) applySplit(c *statev1.Split) machine.Result {
	same := func(o *statev1.Split) bool { return o.GetChild() == c.GetChild() }
	switch slots, known := s.pastSplits.slots(); {
	case s.machine.Level < feature.Split:
		return machine.Refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "a split needs feature level %d: upgrade all nodes first", feature.Split)
	case c.GetChild() <= c.GetParent() || !machine.LeavesTwoShards(c):
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the split of shard %d does not make a new shard with slots", c.GetParent())
	case same(s.pastSplits.dividing) || slices.ContainsFunc(s.pastSplits.splits, same):
		return machine.Result{}
	case s.pastSplits.dividing != nil || known && slots != machine.WholeSlots(c):
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED,
			"shard %d does not own the slots %d to %d that the split divides", c.GetParent(), c.GetParentFirst(), c.GetEnd()-1)
	}
	s.pastSplits.dividing = proto.CloneOf(c)
	s.pastSplits.dividing.Index = s.machine.Index
	return machine.Result{}
}

// Dividing returns the split that the last log entry has recorded, until Divide has completed it, and otherwise nil. Meanwhile the shard
// still has the instances of both parent and child, and applies no entry. The caller must not change the message.
func (s *Shard) Dividing() *statev1.Split {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.pastSplits.dividing
}

// Divide completes the split that the last log entry has recorded, if there is one. This machine becomes the child if id is the child's
// shard id, and else the parent, and gives up the slots of the other. It first takes a checkpoint; the rest takes a time that does not
// depend on the number of instances. Only the goroutine that calls Apply may call it.
func (s *Shard) Divide(id uint32) error {
	if s.Dividing() == nil {
		return nil
	}
	if _, err := s.Checkpoint(); err != nil {
		return err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	split := proto.CloneOf(s.pastSplits.dividing)
	// After a recovery from a lost quorum, a shard may repeat a split that was in the lost end of its log, and lack the last reports before
	// it. Readers of the feed wait for the ids of those reports, so the ids must go on from where the split first happened.
	numbers := s.judge.Reports.Numbers()
	split.LastReport = max(split.GetLastReport(), s.judge.Reports.Last())
	numbers.Next = split.GetLastReport() + 1
	s.judge.Reports.SetNumbers(numbers)
	if id == split.GetChild() {
		s.pastSplits = pastShardSplits{origin: split}
		s.clearForChild()
	} else {
		s.pastSplits = pastShardSplits{origin: s.pastSplits.origin, splits: append(slices.Clip(s.pastSplits.splits), split)}
	}
	slots, _ := s.pastSplits.slots()
	for _, h := range s.held.Items() {
		if !slots.Owns(h.key) {
			s.setHeld(h.key, nil)
		}
	}
	for _, w := range s.judge.Awaiting.Items() {
		if !slots.Owns(w.Ref.Key) {
			s.judge.Awaiting.Delete(w)
		}
	}
	s.narrow(slots)
	return nil
}

// clearForChild empties, in the child of a split, what only the parent keeps, so that nothing is counted or delivered twice: counts,
// deviations, reports, and the items that wait to be sent to the catalog. It also resets what belongs to the parent's Raft log: the term,
// and the chunks of large payloads that are being uploaded.
func (s *Shard) clearForChild() {
	s.machine.NewestLedTerm, s.machine.Stage = 0, machine.Stage{}
	s.judge.CatalogQueue.Clear()
	s.judge.Tallies.Zero()
	s.judge.Ledger = s.judge.Ledger.ForChild()
	s.judge.Impact.Counts = impact.NewCounters()
	old := s.judge.Reports.Numbers()
	s.judge.Reports = reports.New()
	s.judge.Reports.SetNumbers(reports.Numbers{Next: 1, Retention: old.Retention, TimeoutsApart: old.TimeoutsApart})
	for _, version := range s.sortedSpecs() {
		version.Deviations.Clear()
		clear(version.Unshared)
		version.Overflow = nil
		for i := range version.RuleCounts {
			version.RuleCounts[i] = &typesv1.RuleCounts{}
		}
	}
}

// narrow restricts the shard to the given slots after a split: it ignores the stored records of all others, in a time that does not depend
// on their number. The last checkpoint must have written every record, and the next one makes the change durable. The caller holds the
// shard's lock, and the one for writing to the store (s.writing).
func (s *Shard) narrow(slots machine.Slots) {
	rs := s.records
	if len(rs.Changed) > 0 {
		panic("a shard is narrowed although its store lacks records")
	}
	rs.DropCache()
	rs.ResetExpiryQueues()
	rs.Narrow(slots)
	rs.SweepFrom = recordstore.AfterHead
	rs.NoteWrite()
	s.recount()
	s.headIsStale = true
}

// Unswept reports whether the store may still have keys of the slots that a split has given to another shard.
func (s *Shard) Unswept() bool {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.records.SweepFrom != ""
}

// Sweep deletes some of the store's keys of the slots that a split has given to another shard, and reports whether more may be left. Such
// keys only take space.
func (s *Shard) Sweep() (more bool, err error) {
	if more, err = s.prepareSweep(); !more || err != nil {
		return more, err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.machine.Mu.RLock()
	rs, c, waits := s.records, s.records.StoreMetadata, s.headIsStale || s.unfinished != nil
	s.machine.Mu.RUnlock()
	if c.SweepFrom == "" || waits {
		return waits, nil
	}
	from, looked, swept := []byte(c.SweepFrom), 0, 0
	var batch kv.Batch
	c.SweepFrom = ""
	err = rs.Store.Scan(from, []byte{0xff}, false, func(encoded, value []byte) bool {
		if looked++; looked > rs.Limits.MaxSwept {
			c.SweepFrom = string(encoded)
			return false
		}
		if key, ok := recordstore.IdentifierIn(encoded); ok && !c.Slots.Owns(key) ||
			encoded[0] == recordstore.BucketKind && c.Buckets[binary.BigEndian.Uint32(encoded[1:])] == nil {
			batch.Pairs = append(batch.Pairs, kv.Pair{Key: bytes.Clone(encoded)})
			swept += len(encoded) + len(value)
		}
		return true
	})
	if err != nil {
		s.fail(err)
		return true, s.Err()
	}
	at, _ := slices.BinarySearchFunc(batch.Pairs, byte(recordstore.MetadataKind), func(p kv.Pair, kind byte) int { return int(p.Key[0]) - int(kind) })
	batch.Pairs = slices.Insert(batch.Pairs, at, c.Pair())
	batch.Pairs[at].Removed = true // the store must purge the earlier values of its metadata, which name instances
	recordstore.TellRemovedBytes(rs.Store, swept)
	if err := rs.Store.Write(batch); err != nil {
		return true, fmt.Errorf("delete the instances of other shards: %w", err)
	}
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	rs.SweepFrom = c.SweepFrom
	return c.SweepFrom != "", nil
}

// prepareSweep reports whether a split has left keys to delete, and takes a checkpoint if needed. No key may be deleted before a checkpoint
// has recorded that the shard has given up its slot.
func (s *Shard) prepareSweep() (needed bool, err error) {
	s.machine.Mu.RLock()
	needed, stale := s.records.SweepFrom != "", s.headIsStale || s.unfinished != nil
	s.machine.Mu.RUnlock()
	if needed && stale {
		_, err = s.Checkpoint()
	}
	return needed, err
}

// PlanSplits returns the splits that bring a cluster to the wanted number of shards, in the order in which to make them. The parameter
// slots has the slots of each present shard, and the result after those of each shard in the end. In both, shard 1 is at index 0.
func PlanSplits(slots []machine.Slots, wanted uint32) (splits []*statev1.Split, after []machine.Slots) {
	after = slices.Clone(slots)
	for next := NextSplits(after, wanted); len(next) > 0; next = NextSplits(after, wanted) {
		s := next[0]
		after[s.Parent-1] = machine.KeptSlots(s)
		splits, after = append(splits, s), append(after, machine.ChildSlots(s))
	}
	return splits, after
}

// NextSplits returns the splits of which any one may come next on the way to the wanted number of shards, that of the largest shard first.
// The parameter slots has the slots of each present shard, with shard 1 at index 0. NextSplits decides into how many equal parts each shard
// must be divided in the end, so that the largest part is as small as possible. A split gives half of these parts to the child.
func NextSplits(slots []machine.Slots, wanted uint32) (next []*statev1.Split) {
	if len(slots) == 0 || int(wanted) <= len(slots) {
		return nil
	}
	parts := slices.Repeat([]int{1}, len(slots))
	for range int(min(wanted, ring.MaxShards)) - len(slots) {
		largest := 0
		for i, s := range slots {
			if s.Len()*parts[largest] > slots[largest].Len()*parts[i] {
				largest = i
			}
		}
		parts[largest]++
	}
	for i, s := range slots {
		if n := parts[i]; n > 1 {
			first := s.End - uint32(s.Len()*(n/2)/n)
			next = append(next, &statev1.Split{Parent: uint32(i + 1), Child: uint32(len(slots) + 1), ParentFirst: s.First, First: first, End: s.End})
		}
	}
	slices.SortStableFunc(next, func(a, b *statev1.Split) int {
		return cmp.Compare(machine.WholeSlots(b).Len(), machine.WholeSlots(a).Len())
	})
	return next
}
