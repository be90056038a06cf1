package fsm

import (
	"github.com/spexio/spex/fsm/chunks"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// history has the last steps of an instance. Like chunks, a history value never changes for its readers.
type history struct {
	// first is the sequence number of the first kept step; the next step gets first + len().
	first uint64
	steps chunks.List[step]
}

func (h *history) len() int { return h.steps.Len() }

// at returns the step with the sequence number, which must be kept.
func (h *history) at(seq uint64) *step { return h.steps.At(int(seq - h.first)) }

func (h *history) has(seq uint64) bool {
	return seq >= h.first && seq < h.first+uint64(h.len())
}

// append adds a step, and drops the oldest steps until at most limit steps are left.
func (h *history) append(s step, limit int) {
	h.steps.Append(s)
	for h.len() > limit {
		h.first++
		h.steps.DropFirst()
	}
}

// set replaces the step at a kept sequence number.
func (h *history) set(seq uint64, s step) { h.steps.Set(int(seq-h.first), s) }

// leftModel reports whether a step of the instance, up to seq, was not in the model. If all steps were in the model,
// the model itself allows what the specification forbids, and a person has answered for it.
func (h *history) leftModel(seq uint64) bool {
	for at := h.first; at <= seq && h.has(at); at++ {
		if h.at(at).verdict != typesv1.Verdict_VERDICT_OK {
			return true
		}
	}
	return false
}
