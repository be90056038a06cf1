package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StepHistory has the last steps of an instance. Like chunks, a history value never changes for its readers.
type StepHistory struct {
	// First is the sequence number of the first kept step; the next step gets first + len().
	First uint64
	Steps segments.List[Step]
	// Digest is immutable, and nil if the history was never cut.
	Digest *HistoryDigest
	// ownedFrom is 0 except while steps are judged that no reader has. Those from this sequence number on are changed in place.
	ownedFrom uint64
}

func (h *StepHistory) Len() int { return h.Steps.Len() }

// At returns the step with the sequence number, which must be kept.
func (h *StepHistory) At(seq uint64) *Step { return h.Steps.At(int(seq - h.First)) }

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

// Set replaces the step at a kept sequence number.
func (h *StepHistory) Set(seq uint64, s Step) {
	if h.ownedFrom != 0 && seq >= h.ownedFrom {
		*h.At(seq) = s
		return
	}
	h.Steps.Set(int(seq-h.First), s)
}

// own makes a copy of a history independent of the original, from a kept sequence number on.
func (h *StepHistory) own(seq uint64) {
	h.Steps.Own(int(seq - h.First))
	h.ownedFrom = seq
}

// Rank returns the place of a kept step in the order in which the steps happened.
func (h *StepHistory) Rank(seq uint64) uint64 { return seq + uint64(h.At(seq).RankOffset) }

// Before returns the step that happened before a kept one, leaving out those that are set aside. It returns 0 if that is not kept.
func (h *StepHistory) Before(seq uint64) uint64 {
	for place := h.Rank(seq) - 1; place > 0; place-- {
		if seq = h.seqAtRank(place); seq == 0 || h.At(seq).Kind != StepSetAside {
			return seq
		}
	}
	return 0
}

// seqAtRank returns the step at a place, or 0 if it is not kept.
func (h *StepHistory) seqAtRank(place uint64) uint64 {
	for d := range uint64(min(h.Len(), MaxShift) + 1) {
		for _, seq := range [...]uint64{place + d, place - d} {
			if h.Has(seq) && h.Rank(seq) == place {
				return seq
			}
		}
	}
	return 0
}

// MaxShift bounds how far the place of a step is from its sequence number. A replay may add a step before each of its steps.
const MaxShift = 2*MaxPassed + 2

// UpTo returns up to limit steps in the order in which they happened, of which seq is the last. None is missing between them.
func (h *StepHistory) UpTo(seq uint64, limit int) (list []uint64) {
	for ; h.Has(seq) && len(list) < limit; seq = h.Before(seq) {
		list = append(list, seq)
	}
	slices.Reverse(list)
	return list
}

// LatestOf returns the one of some steps that happened last, or 0. It leaves out those that are not kept, or have no place yet.
func (h *StepHistory) LatestOf(seqs []uint64) (latest uint64) {
	for _, seq := range seqs {
		if h.Has(seq) && h.At(seq).RankOffset != unranked && (latest == 0 || h.Rank(seq) > h.Rank(latest)) {
			latest = seq
		}
	}
	return latest
}

// comesAfter reports whether a step has its place after a saved state.
func (h *StepHistory) comesAfter(base *statev1.SavedState, seq uint64) bool {
	if base.Overlap == 0 {
		return seq > base.Seq
	}
	return seq >= FirstSeqAfter(base) && (!h.Has(seq) || h.Rank(seq) > base.Seq)
}

// lastMove returns the last step up to seq that has changed the state, or may have. If the history is cut, it may return a later
// step. It returns nil if the history lacks seq.
func (h *StepHistory) lastMove(seq uint64) (st *Step) {
	for ; seq != 0 && h.Has(seq); seq = h.Before(seq) {
		st = h.At(seq)
		if st.T.From != st.T.To || st.Kind.afterGap() {
			break
		}
	}
	return st
}

// leftModel reports whether a step of the instance, up to seq, was not in the model. If all steps were in the model,
// the model itself allows what the specification forbids, and a person has answered for it.
func (h *StepHistory) leftModel(seq uint64) bool {
	for at := h.First; at <= seq && h.Has(at); at++ {
		if h.At(at).Verdict != typesv1.Verdict_VERDICT_OK {
			return true
		}
	}
	return false
}

// hasJust reports whether the steps with an action have the same data as those of a past.
func (h *StepHistory) hasJust(action string, past []*statev1.PastRow) bool {
	var seen, told []string
	for seq := h.First; h.Has(seq); seq++ {
		if st := h.At(seq); st.T.Action == action {
			seen = append(seen, string(st.Data))
		}
	}
	for _, row := range past {
		if row.Action == action {
			told = append(told, row.Data)
		}
	}
	slices.Sort(seen)
	slices.Sort(told)
	return slices.Equal(seen, told)
}

// Recent returns the end of the history that lies in no piece.
func (h *StepHistory) Recent() StepHistory {
	return StepHistory{First: h.First + uint64(h.Steps.Extent().Elements), Steps: segments.Of(*h.Steps.Recent())}
}

// HistoryDigest is what a head knows of the steps in its pieces, as they are packed.
type HistoryDigest struct {
	// Through has for each rarity a sequence number after which none of these steps has it.
	Through [digestFeatureCount]uint64
	// Latest is no earlier than any event time of the steps without featureFuture, plus its doubt.
	Latest int64
	// State is that of the instance in the head. After the place StayedAfter, no step interrupts a stay there.
	State       string
	StayedAfter uint64
}

// NextDigest returns the digest of the present pieces for the next head.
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

// Add notes the steps of a piece, which ends with the sequence number last.
func (d *HistoryDigest) Add(segment *chunks.List[Step], last uint64) {
	for i, st := range segment.Backward() {
		seq := last - uint64(segment.Len()-1-i)
		if st.interruptsStay(d.State) {
			d.StayedAfter = max(d.StayedAfter, seq+uint64(max(st.RankOffset, 0)))
		}
		for r := range digestFeatureCount {
			if st.hasFeature(r) {
				d.Through[r] = max(d.Through[r], seq)
			}
		}
		if !st.hasFeature(featureFuture) {
			d.Latest = max(d.Latest, st.latestTime()+st.ClockUncertainty())
		}
	}
}

func (st *Step) interruptsStay(state string) bool {
	return st.T.From != state || st.Kind == StepSetAside
}

// Some searches go back through the last steps for something that most histories lack. A digest lets them end where the pieces begin.
// Replicas cut their records at different steps, so a search may end there only if it would find nothing.

// A digestFeature is something that few steps have. Its number and its meaning are part of StoreFormat, since heads keep their digests.
type digestFeature int

const (
	// FeatureGap: the step is a resync.
	FeatureGap digestFeature = iota
	// FeatureFault: it may be at fault, or has other findings.
	FeatureFault
	// FeatureFixed: it is not movable.
	FeatureFixed
	// featureFuture: it has a time long after it was stored. So one wrong clock does not spoil HistoryDigest.Latest for good.
	featureFuture
	// featureOfState: Spex has derived it, or a source has named its state.
	featureOfState
	digestFeatureCount
)

func (st *Step) hasFeature(r digestFeature) bool {
	switch r {
	case FeatureGap:
		return st.Kind == StepResynced
	case FeatureFault:
		return st.mayBeAtFault()
	case FeatureFixed:
		return !st.HasFlag(Movable)
	case featureFuture:
		overflows := st.ClockUncertainty() < 0
		return overflows || st.latestTime() > st.Time+rules.Skew-st.ClockUncertainty()
	default:
		return st.Kind != StepReported || st.HasFlag(OfSource) && st.HasFlag(NamedState)
	}
}

func (st *Step) latestTime() int64 {
	return max(st.EventTime, st.Extra.GetCommitTime(), st.Extra.GetRowTime())
}

// firstUndigested returns the first step about which the digest may not tell.
func (h *StepHistory) firstUndigested() uint64 { return h.First + uint64(h.Steps.Unchanged()) }

// FirstWithin returns the first of the last n steps that are kept.
func (h *StepHistory) FirstWithin(n int) uint64 { return h.First + uint64(max(h.Len()-n, 0)) }

// FirstWith returns the first of the last n steps that a search for a rarity must look at.
func (h *StepHistory) FirstWith(r digestFeature, n int) uint64 {
	first := h.FirstWithin(n)
	if h.Digest == nil || h.Digest.Through[r] >= first {
		return first
	}
	return max(first, h.firstUndigested())
}

// FirstSince returns the first of the last n steps that a search must look at for the event times from a time on.
func (h *StepHistory) FirstSince(at int64, n int) uint64 {
	if h.Digest == nil || h.Digest.Latest >= at {
		return h.FirstWithin(n)
	}
	return h.FirstWith(featureFuture, n)
}

// LastWith returns the last kept step that has a rarity, or 0.
func (h *StepHistory) LastWith(r digestFeature) uint64 {
	undigested := h.firstUndigested()
	for seq := h.First + uint64(h.Len()) - 1; h.Has(seq); seq-- {
		if seq < undigested {
			seq = min(seq, h.Digest.Through[r])
		}
		if h.Has(seq) && h.At(seq).hasFeature(r) {
			return seq
		}
	}
	return 0
}

// HasSurelyStayed reports whether the digest and the steps after it prove that the latest n steps have all begun in the present state.
func (in *Instance) HasSurelyStayed(n int) bool {
	h, d := &in.History, in.History.Digest
	if d == nil || d.State != in.State || !h.Has(in.Latest()) {
		return false
	}
	first := h.firstUndigested()
	sparesReads := first > h.FirstWithin(n)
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
