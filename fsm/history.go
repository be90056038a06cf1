package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/segments"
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
