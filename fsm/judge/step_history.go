package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StepHistory has the most recent steps of an instance, up to the limit of its specification, in the order of their arrival. The steps that
// it still has are called kept. A copy of a history is cheap, and later changes of the original do not show in it, so readers may hold one.
//
// Invariant: the kept steps have the sequence numbers from First on, without a break. Their ranks all differ, and each is within
// MaxRankOffset of its step's sequence number. Only during a replay may a step be without a rank.
//
// For example, an order begins, pack arrives, and then a pay that happened before pack:
//
//	seq   1      2     3
//	step  begin  pack  pay
//	rank  1      3     2
//
// Before(2) is then 3, and UpTo(2, 10) is [1 3 2].
type StepHistory struct {
	// First is the sequence number of the first kept step. The next new step gets First + Len().
	First uint64
	// Steps has the steps that the history keeps. In a long history the older ones may lie on disk, in separately stored blocks called
	// segments, which the list reads when they are needed.
	Steps segments.List[Step]
	// Digest summarises the older steps, which lie on disk in segments, so that most scans need not read them. It is immutable, and nil if
	// the history was never cut into segments.
	Digest *HistoryDigest
	// ownedFrom is the sequence number from which on no reader shares the steps, so that Set changes them in place, without a copy. It is
	// 0, for none, except while such steps are being judged.
	ownedFrom uint64
}

// Len returns the number of steps that the history keeps.
func (h *StepHistory) Len() int { return h.Steps.Len() }

// At returns the step with a sequence number, which the history must have. Readers share the step: use Set to change it.
func (h *StepHistory) At(seq uint64) *Step { return h.Steps.At(int(seq - h.First)) }

// Has reports whether the history keeps the step with a sequence number.
func (h *StepHistory) Has(seq uint64) bool {
	return seq >= h.First && seq < h.First+uint64(h.Len())
}

// Append adds a step, and drops the oldest steps until at most limit steps are left.
func (h *StepHistory) Append(s Step, limit int) {
	h.Steps.Append(s)
	for h.Len() > limit {
		h.First++
		h.Steps.DropFirst()
	}
}

// Set replaces the step with a sequence number, which the history must have. Earlier copies of the history keep the old step.
func (h *StepHistory) Set(seq uint64, s Step) {
	if h.ownedFrom != 0 && seq >= h.ownedFrom {
		*h.At(seq) = s
		return
	}
	h.Steps.Set(int(seq-h.First), s)
}

// own copies the steps from the sequence number seq on, which the history must have, so that h no longer shares them with other copies of
// the history, and can change them in place.
func (h *StepHistory) own(seq uint64) {
	h.Steps.Own(int(seq - h.First))
	h.ownedFrom = seq
}

// Rank returns the position of the step seq in the order in which the steps happened. The history must have that step.
func (h *StepHistory) Rank(seq uint64) uint64 { return seq + uint64(h.At(seq).RankOffset) }

// Before returns the sequence number of the step that happened just before the step seq, which the history must have. It skips derived
// steps that turned out not to have happened (StepSetAside), and returns 0 if the history has no earlier step.
func (h *StepHistory) Before(seq uint64) uint64 {
	for rank := h.Rank(seq) - 1; rank > 0; rank-- {
		if seq = h.seqAtRank(rank); seq == 0 || h.At(seq).Kind != StepSetAside {
			return seq
		}
	}
	return 0
}

// seqAtRank returns the sequence number of the step with a rank, or 0 if the history does not have that step.
func (h *StepHistory) seqAtRank(rank uint64) uint64 {
	for d := range uint64(min(h.Len(), MaxRankOffset) + 1) {
		for _, seq := range [...]uint64{rank + d, rank - d} {
			if h.Has(seq) && h.Rank(seq) == rank {
				return seq
			}
		}
	}
	return 0
}

// MaxRankOffset bounds how far the rank of a step is from its sequence number, and so how far to look for the step with a given rank. It is
// about twice the most steps that a late step can be ranked before (MaxReplayedInBurst), since a replay may add an implied step before each
// of them.
const MaxRankOffset = 2*MaxReplayedInBurst + 2

// UpTo returns the sequence numbers of the step seq and the steps just before it, at most limit in all, in the order in which they
// happened. It skips derived steps that turned out not to have happened (StepSetAside).
func (h *StepHistory) UpTo(seq uint64, limit int) (list []uint64) {
	for ; h.Has(seq) && len(list) < limit; seq = h.Before(seq) {
		list = append(list, seq)
	}
	slices.Reverse(list)
	return list
}

// LatestOf returns the element of seqs whose step happened last, or 0 if there is none. It ignores steps that the history no longer has,
// and steps to which a replay has not given a rank yet.
func (h *StepHistory) LatestOf(seqs []uint64) (latest uint64) {
	for _, seq := range seqs {
		if h.Has(seq) && h.At(seq).RankOffset != unranked && (latest == 0 || h.Rank(seq) > h.Rank(latest)) {
			latest = seq
		}
	}
	return latest
}

// comesAfter reports whether the step seq has a rank after the saved state base, so that a replay from there judges it again.
func (h *StepHistory) comesAfter(base *statev1.SavedState, seq uint64) bool {
	if base.Overlap == 0 {
		return seq > base.Seq
	}
	return seq >= FirstSeqAfter(base) && (!h.Has(seq) || h.Rank(seq) > base.Seq)
}

// lastMove returns the latest step up to seq, by rank, that has changed the state, or that may have because it is an adoption or a resync.
// If the history has dropped that step, it returns the earliest step that it has. It returns nil if the history lacks seq.
func (h *StepHistory) lastMove(seq uint64) (st *Step) {
	for ; seq != 0 && h.Has(seq); seq = h.Before(seq) {
		st = h.At(seq)
		if st.T.From != st.T.To || st.Kind.afterGap() {
			break
		}
	}
	return st
}

// leftModel reports whether the history has a step, up to the sequence number seq, that was not in the model. If it has none although the
// instance's run is forbidden, the model itself allows what the specification forbids, and a person has approved of that.
func (h *StepHistory) leftModel(seq uint64) bool {
	for at := h.First; at <= seq && h.Has(at); at++ {
		if h.At(at).Verdict != typesv1.Verdict_VERDICT_OK {
			return true
		}
	}
	return false
}

// hasSameData reports whether the history and a backfill agree about an action: its steps in the history have exactly the same data as its
// rows in the backfill, in any order.
func (h *StepHistory) hasSameData(action string, backfill []*statev1.PastRow) bool {
	var seen, told []string
	for seq := h.First; h.Has(seq); seq++ {
		if st := h.At(seq); st.T.Action == action {
			seen = append(seen, string(st.Data))
		}
	}
	for _, row := range backfill {
		if row.Action == action {
			told = append(told, row.Data)
		}
	}
	slices.Sort(seen)
	slices.Sort(told)
	return slices.Equal(seen, told)
}

// Recent returns a history with only the newest steps. It leaves out the older ones that the store keeps apart, in segments, so using it
// reads nothing from disk.
func (h *StepHistory) Recent() StepHistory {
	return StepHistory{First: h.First + uint64(h.Steps.Extent().Elements), Steps: segments.Of(*h.Steps.Recent())}
}

// HistoryDigest summarises the older steps of a long history, as they lie in the segments of the store. The head of the record keeps it.
//
// Some scans go back through the last steps for something that most histories lack, such as a resync. The digest lets them stop where the
// segments begin, without reading any. Replicas cut their records at different steps, so a scan may stop there only if it would find
// nothing further.
type HistoryDigest struct {
	// Through has, for each of the rare properties that scans look for (digestStepProperty), a sequence number after which no step in the
	// segments on disk has that property.
	Through [digestPropertyCount]uint64
	// Latest is an upper bound for all times of the steps in the segments on disk: event time, commit time and the time in the database
	// row, plus the clock uncertainty. It leaves out steps that are dated long after they were stored (propertyFuture).
	Latest int64
	// State is the state of the instance when its record was last written. StayedAfter is a rank after which the instance has stayed there:
	// all later steps in the segments on disk began in that state, and none of them has the kind StepSetAside.
	State       string
	StayedAfter uint64
}

// NextDigest returns the summary of the older steps (HistoryDigest) that the store starts from when it writes the instance's record again.
// It covers the segments that are on disk already. The caller adds new and changed segments with HistoryDigest.Add.
func (in *Instance) NextDigest() HistoryDigest {
	if in.History.Digest == nil {
		return HistoryDigest{State: in.State}
	}
	d := *in.History.Digest
	if d.State != in.State {
		d.State, d.StayedAfter = in.State, in.Seq
	}
	return d
}

// Add extends the digest to cover one more segment, a block of older steps that the store keeps apart. The parameter last is the sequence
// number of the segment's last step.
func (d *HistoryDigest) Add(segment *segments.ChunkList[Step], last uint64) {
	for i, st := range segment.Backward() {
		seq := last - uint64(segment.Len()-1-i)
		if st.interruptsStay(d.State) {
			d.StayedAfter = max(d.StayedAfter, seq+uint64(max(st.RankOffset, 0)))
		}
		for f := range digestPropertyCount {
			if st.hasProperty(f) {
				d.Through[f] = max(d.Through[f], seq)
			}
		}
		if !st.hasProperty(propertyFuture) {
			d.Latest = max(d.Latest, st.latestTime()+st.ClockUncertainty())
		}
	}
}

// interruptsStay reports whether a step ends a series of steps that all began in the given state. It does if it began in another state, or
// has turned out not to have happened (StepSetAside).
func (st *Step) interruptsStay(state string) bool {
	return st.T.From != state || st.Kind == StepSetAside
}

// A digestStepProperty is a property that few steps have, and that scans of a history look for. The summary of a history's older steps
// (HistoryDigest) remembers the last step with each property, so that a scan need not read them from disk. The numbers and their meanings
// are part of the store's format, since these summaries are stored.
type digestStepProperty int

const (
	// PropertyGap: the step is a resync.
	PropertyGap digestStepProperty = iota
	// PropertyFault: the step may be at fault, or has other findings.
	PropertyFault
	// PropertyUnmovable: the step cannot be judged again (it lacks the flag Movable), so no late step can be ranked before it.
	PropertyUnmovable
	// propertyFuture: the step is dated long after it was stored. The upper bound for the times of older steps (HistoryDigest.Latest)
	// leaves such steps out, so that one wrong clock does not spoil it for good.
	propertyFuture
	// propertyOfState: the step comes from a sender that reports states: Spex has derived the step, or a source has named its target state.
	propertyOfState
	digestPropertyCount
)

func (st *Step) hasProperty(f digestStepProperty) bool {
	switch f {
	case PropertyGap:
		return st.Kind == StepResynced
	case PropertyFault:
		return st.mayBeAtFault()
	case PropertyUnmovable:
		return !st.HasFlag(Movable)
	case propertyFuture:
		overflows := st.ClockUncertainty() < 0
		return overflows || st.latestTime() > st.Time+rules.Skew-st.ClockUncertainty()
	default:
		return st.Kind != StepReported || st.HasFlag(FromSource) && st.HasFlag(NamedState)
	}
}

// latestTime returns the latest of a step's event time, the time at which it happened and the time in its database row, or 0 if it has none.
func (st *Step) latestTime() int64 {
	return max(st.EventTime, st.Happened(), st.Extra.GetRowTime())
}

// firstUndigested returns the sequence number of the first step that the summary of the older steps (Digest) may not cover. That step lies
// in no segment on disk, or in one that has changed since it was stored.
func (h *StepHistory) firstUndigested() uint64 { return h.First + uint64(h.Steps.Unchanged()) }

// FirstOfLast returns the sequence number of the first of the last n steps, or of the first kept step if there are fewer.
func (h *StepHistory) FirstOfLast(n int) uint64 { return h.First + uint64(max(h.Len()-n, 0)) }

// ScanStartFor returns the lowest sequence number that a scan of the last n steps must look at to find those with the property f. It skips
// the older steps on disk if their summary (Digest) shows that the scan would find nothing there.
func (h *StepHistory) ScanStartFor(f digestStepProperty, n int) uint64 {
	first := h.FirstOfLast(n)
	if h.Digest == nil || h.Digest.Through[f] >= first {
		return first
	}
	return max(first, h.firstUndigested())
}

// ScanStartSince returns the lowest sequence number that a scan of the last n steps must look at to find all that are dated at the given
// time or later. It skips the older steps on disk if their summary (Digest) shows that they are all dated earlier.
func (h *StepHistory) ScanStartSince(at int64, n int) uint64 {
	if h.Digest == nil || h.Digest.Latest >= at {
		return h.FirstOfLast(n)
	}
	return h.ScanStartFor(propertyFuture, n)
}

// LastWith returns the highest sequence number of a step in the history that has the property f, or 0 if there is none.
func (h *StepHistory) LastWith(f digestStepProperty) uint64 {
	undigested := h.firstUndigested()
	for seq := h.First + uint64(h.Len()) - 1; h.Has(seq); seq-- {
		if seq < undigested {
			seq = min(seq, h.Digest.Through[f])
		}
		if h.Has(seq) && h.At(seq).hasProperty(f) {
			return seq
		}
	}
	return 0
}

// HasSurelyStayed reports whether the latest n steps have all begun in the instance's present state. It is a short cut that reads nothing
// from disk: it looks only at the newest steps and the summary of the older ones (HistoryDigest). So false proves nothing.
func (in *Instance) HasSurelyStayed(n int) bool {
	h, d := &in.History, in.History.Digest
	if d == nil || d.State != in.State || !h.Has(in.Latest()) {
		return false
	}
	first := h.firstUndigested()
	sparesReads := first > h.FirstOfLast(n)
	if !sparesReads || d.StayedAfter+uint64(n) > h.Rank(in.Latest()) {
		return false
	}
	for seq := first; seq <= in.Seq; seq++ {
		if h.At(seq).interruptsStay(in.State) {
			return false
		}
	}
	return true
}
