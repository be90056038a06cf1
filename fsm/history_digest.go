package fsm

import (
	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/internal/verdict/rules"
)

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
