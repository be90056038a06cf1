package fsm

import (
	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/internal/verdict/rules"
)

// Some searches go back through the last steps for something that most histories lack. A digest lets them end where the pieces begin.
// Replicas cut their records at different steps, so a search may end there only if it would find nothing.

// A rarity is something that few steps have. Its number and its meaning are part of storeFormat, since heads keep their digests.
type rarity int

const (
	// rareGap: the step is a resync.
	rareGap rarity = iota
	// rareFault: it may be at fault, or has other findings.
	rareFault
	// rareFixed: it is not movable.
	rareFixed
	// rareFuture: it has a time long after it was stored. So one wrong clock does not spoil digest.latest for good.
	rareFuture
	// rareOfState: Spex has derived it, or a source has named its state.
	rareOfState
	rarityCount
)

func (st *step) has(r rarity) bool {
	switch r {
	case rareGap:
		return st.kind == stepResynced
	case rareFault:
		return st.mayBeAtFault()
	case rareFixed:
		return !st.is(movable)
	case rareFuture:
		overflows := st.doubt() < 0
		return overflows || st.latestTime() > st.time+rules.Skew-st.doubt()
	default:
		return st.kind != stepReported || st.is(ofSource) && st.is(namedState)
	}
}

func (st *step) latestTime() int64 {
	return max(st.eventTime, st.rare.GetCommitTime(), st.rare.GetRowTime())
}

// digest is what a head knows of the steps in its pieces, as they are packed.
type digest struct {
	// through has for each rarity a sequence number after which none of these steps has it.
	through [rarityCount]uint64
	// latest is no earlier than any event time of the steps without rareFuture, plus its doubt.
	latest int64
	// state is that of the instance in the head. After the place stayedAfter, no step interrupts a stay there.
	state       string
	stayedAfter uint64
}

// nextDigest returns the digest of the present pieces for the next head.
func (in *instance) nextDigest() digest {
	if in.history.digest == nil {
		return digest{state: in.state}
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
func (d *digest) add(piece *chunks.List[step], last uint64) {
	for i, st := range piece.Backward() {
		seq := last - uint64(piece.Len()-1-i)
		if st.interruptsStay(d.state) {
			d.stayedAfter = max(d.stayedAfter, seq+uint64(max(st.shift, 0)))
		}
		for r := range rarityCount {
			if st.has(r) {
				d.through[r] = max(d.through[r], seq)
			}
		}
		if !st.has(rareFuture) {
			d.latest = max(d.latest, st.latestTime()+st.doubt())
		}
	}
}

// firstUndigested returns the first step about which the digest may not tell.
func (h *history) firstUndigested() uint64 { return h.first + uint64(h.steps.Unchanged()) }

// firstWithin returns the first of the last n steps that are kept.
func (h *history) firstWithin(n int) uint64 { return h.first + uint64(max(h.len()-n, 0)) }

// firstWith returns the first of the last n steps that a search for a rarity must look at.
func (h *history) firstWith(r rarity, n int) uint64 {
	first := h.firstWithin(n)
	if h.digest == nil || h.digest.through[r] >= first {
		return first
	}
	return max(first, h.firstUndigested())
}

// firstSince returns the first of the last n steps that a search must look at for the event times from a time on.
func (h *history) firstSince(at int64, n int) uint64 {
	if h.digest == nil || h.digest.latest >= at {
		return h.firstWithin(n)
	}
	return h.firstWith(rareFuture, n)
}

// lastWith returns the last kept step that has a rarity, or 0.
func (h *history) lastWith(r rarity) uint64 {
	undigested := h.firstUndigested()
	for seq := h.first + uint64(h.len()) - 1; h.has(seq); seq-- {
		if seq < undigested {
			seq = min(seq, h.digest.through[r])
		}
		if h.has(seq) && h.at(seq).has(r) {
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
	if !sparesReads || d.stayedAfter+uint64(n) > h.place(in.latest()) {
		return false
	}
	for seq := first; seq <= in.seq; seq++ {
		if h.at(seq).interruptsStay(in.state) {
			return false
		}
	}
	return true
}
