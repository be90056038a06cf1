package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepHistory has the last steps of an instance. Like chunks, a history value never changes for its readers.
type stepHistory struct {
	// first is the sequence number of the first kept step; the next step gets first + len().
	first uint64
	steps segments.List[step]
	// digest is immutable, and nil if the history was never cut.
	digest *historyDigest
	// ownedFrom is 0 except while steps are judged that no reader has. Those from this sequence number on are changed in place.
	ownedFrom uint64
}

func (h *stepHistory) len() int { return h.steps.Len() }

// at returns the step with the sequence number, which must be kept.
func (h *stepHistory) at(seq uint64) *step { return h.steps.At(int(seq - h.first)) }

func (h *stepHistory) has(seq uint64) bool {
	return seq >= h.first && seq < h.first+uint64(h.len())
}

// append adds a step, and drops the oldest steps until at most limit steps are left.
func (h *stepHistory) append(s step, limit int) {
	h.steps.Append(s)
	for h.len() > limit {
		h.first++
		h.steps.DropFirst()
	}
}

// set replaces the step at a kept sequence number.
func (h *stepHistory) set(seq uint64, s step) {
	if h.ownedFrom != 0 && seq >= h.ownedFrom {
		*h.at(seq) = s
		return
	}
	h.steps.Set(int(seq-h.first), s)
}

// own makes a copy of a history independent of the original, from a kept sequence number on.
func (h *stepHistory) own(seq uint64) {
	h.steps.Own(int(seq - h.first))
	h.ownedFrom = seq
}

// rank returns the place of a kept step in the order in which the steps happened.
func (h *stepHistory) rank(seq uint64) uint64 { return seq + uint64(h.at(seq).rankOffset) }

// maxShift bounds how far the place of a step is from its sequence number. A replay may add a step before each of its steps.
const maxShift = 2*maxPassed + 2

// before returns the step that happened before a kept one, leaving out those that are set aside. It returns 0 if that is not kept.
func (h *stepHistory) before(seq uint64) uint64 {
	for place := h.rank(seq) - 1; place > 0; place-- {
		if seq = h.seqAtRank(place); seq == 0 || h.at(seq).kind != stepSetAside {
			return seq
		}
	}
	return 0
}

// seqAtRank returns the step at a place, or 0 if it is not kept.
func (h *stepHistory) seqAtRank(place uint64) uint64 {
	for d := range uint64(min(h.len(), maxShift) + 1) {
		for _, seq := range [...]uint64{place + d, place - d} {
			if h.has(seq) && h.rank(seq) == place {
				return seq
			}
		}
	}
	return 0
}

// upTo returns up to limit steps in the order in which they happened, of which seq is the last. None is missing between them.
func (h *stepHistory) upTo(seq uint64, limit int) (list []uint64) {
	for ; h.has(seq) && len(list) < limit; seq = h.before(seq) {
		list = append(list, seq)
	}
	slices.Reverse(list)
	return list
}

// latestOf returns the one of some steps that happened last, or 0. It leaves out those that are not kept, or have no place yet.
func (h *stepHistory) latestOf(seqs []uint64) (latest uint64) {
	for _, seq := range seqs {
		if h.has(seq) && h.at(seq).rankOffset != unranked && (latest == 0 || h.rank(seq) > h.rank(latest)) {
			latest = seq
		}
	}
	return latest
}

// leftModel reports whether a step of the instance, up to seq, was not in the model. If all steps were in the model,
// the model itself allows what the specification forbids, and a person has answered for it.
func (h *stepHistory) leftModel(seq uint64) bool {
	for at := h.first; at <= seq && h.has(at); at++ {
		if h.at(at).verdict != typesv1.Verdict_VERDICT_OK {
			return true
		}
	}
	return false
}

// recent returns the end of the history that lies in no piece.
func (h *stepHistory) recent() stepHistory {
	return stepHistory{first: h.first + uint64(h.steps.Extent().Elements), steps: segments.Of(*h.steps.Recent())}
}

// Some searches go back through the last steps for something that most histories lack. A digest lets them end where the pieces begin.
// Replicas cut their records at different steps, so a search may end there only if it would find nothing.

// A digestFeature is something that few steps have. Its number and its meaning are part of storeFormat, since heads keep their digests.
type digestFeature int

const (
	// featureGap: the step is a resync.
	featureGap digestFeature = iota
	// featureFault: it may be at fault, or has other findings.
	featureFault
	// featureFixed: it is not movable.
	featureFixed
	// featureFuture: it has a time long after it was stored. So one wrong clock does not spoil historyDigest.latest for good.
	featureFuture
	// featureOfState: Spex has derived it, or a source has named its state.
	featureOfState
	digestFeatureCount
)

func (st *step) hasFeature(r digestFeature) bool {
	switch r {
	case featureGap:
		return st.kind == stepResynced
	case featureFault:
		return st.mayBeAtFault()
	case featureFixed:
		return !st.hasFlag(movable)
	case featureFuture:
		overflows := st.clockUncertainty() < 0
		return overflows || st.latestTime() > st.time+rules.Skew-st.clockUncertainty()
	default:
		return st.kind != stepReported || st.hasFlag(ofSource) && st.hasFlag(namedState)
	}
}

func (st *step) latestTime() int64 {
	return max(st.eventTime, st.extra.GetCommitTime(), st.extra.GetRowTime())
}

// historyDigest is what a head knows of the steps in its pieces, as they are packed.
type historyDigest struct {
	// through has for each rarity a sequence number after which none of these steps has it.
	through [digestFeatureCount]uint64
	// latest is no earlier than any event time of the steps without featureFuture, plus its doubt.
	latest int64
	// state is that of the instance in the head. After the place stayedAfter, no step interrupts a stay there.
	state       string
	stayedAfter uint64
}

// nextDigest returns the digest of the present pieces for the next head.
func (in *instance) nextDigest() historyDigest {
	if in.history.digest == nil {
		return historyDigest{state: in.state}
	}
	d := *in.history.digest
	if d.state != in.state {
		d.state, d.stayedAfter = in.state, in.seq
	}
	return d
}

func (st *step) interruptsStay(state string) bool {
	return st.t.From != state || st.kind == stepSetAside
}

// add notes the steps of a piece, which ends with the sequence number last.
func (d *historyDigest) add(segment *chunks.List[step], last uint64) {
	for i, st := range segment.Backward() {
		seq := last - uint64(segment.Len()-1-i)
		if st.interruptsStay(d.state) {
			d.stayedAfter = max(d.stayedAfter, seq+uint64(max(st.rankOffset, 0)))
		}
		for r := range digestFeatureCount {
			if st.hasFeature(r) {
				d.through[r] = max(d.through[r], seq)
			}
		}
		if !st.hasFeature(featureFuture) {
			d.latest = max(d.latest, st.latestTime()+st.clockUncertainty())
		}
	}
}

// firstUndigested returns the first step about which the digest may not tell.
func (h *stepHistory) firstUndigested() uint64 { return h.first + uint64(h.steps.Unchanged()) }

// firstWithin returns the first of the last n steps that are kept.
func (h *stepHistory) firstWithin(n int) uint64 { return h.first + uint64(max(h.len()-n, 0)) }

// firstWith returns the first of the last n steps that a search for a rarity must look at.
func (h *stepHistory) firstWith(r digestFeature, n int) uint64 {
	first := h.firstWithin(n)
	if h.digest == nil || h.digest.through[r] >= first {
		return first
	}
	return max(first, h.firstUndigested())
}

// firstSince returns the first of the last n steps that a search must look at for the event times from a time on.
func (h *stepHistory) firstSince(at int64, n int) uint64 {
	if h.digest == nil || h.digest.latest >= at {
		return h.firstWithin(n)
	}
	return h.firstWith(featureFuture, n)
}

// lastWith returns the last kept step that has a rarity, or 0.
func (h *stepHistory) lastWith(r digestFeature) uint64 {
	undigested := h.firstUndigested()
	for seq := h.first + uint64(h.len()) - 1; h.has(seq); seq-- {
		if seq < undigested {
			seq = min(seq, h.digest.through[r])
		}
		if h.has(seq) && h.at(seq).hasFeature(r) {
			return seq
		}
	}
	return 0
}

// hasSurelyStayed reports whether the digest and the steps after it prove that the latest n steps have all begun in the present state.
func (in *instance) hasSurelyStayed(n int) bool {
	h, d := &in.history, in.history.digest
	if d == nil || d.state != in.state || !h.has(in.latest()) {
		return false
	}
	first := h.firstUndigested()
	sparesReads := first > h.firstWithin(n)
	if !sparesReads || d.stayedAfter+uint64(n) > h.rank(in.latest()) {
		return false
	}
	for seq := first; seq <= in.seq; seq++ {
		if h.at(seq).interruptsStay(in.state) {
			return false
		}
	}
	return true
}

// hasJust reports whether the steps with an action have the same data as those of a past.
func (h *stepHistory) hasJust(action string, past []*statev1.PastRow) bool {
	var seen, told []string
	for seq := h.first; h.has(seq); seq++ {
		if st := h.at(seq); st.t.Action == action {
			seen = append(seen, string(st.data))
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

// lastMove returns the last step up to seq that has changed the state, or may have. If the history is cut, it may return a later
// step. It returns nil if the history lacks seq.
func (h *stepHistory) lastMove(seq uint64) (st *step) {
	for ; seq != 0 && h.has(seq); seq = h.before(seq) {
		st = h.at(seq)
		if st.t.From != st.t.To || st.kind.afterGap() {
			break
		}
	}
	return st
}

// comesAfter reports whether a step has its place after a saved state.
func (h *stepHistory) comesAfter(base *statev1.SavedState, seq uint64) bool {
	if base.Overlap == 0 {
		return seq > base.Seq
	}
	return seq >= firstSeqAfter(base) && (!h.has(seq) || h.rank(seq) > base.Seq)
}
