package fsm

import (
	"math"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The levels below feature.Overlap save a state only where the steps so far are those that have arrived first.

// legacySaveIfDue is saveIfDue below feature.Overlap.
func (x *replayer) legacySaveIfDue(_ []historyRequest, keptBack []uint64) {
	in := x.in
	midway := x.judge.entry.level >= feature.Reconsider && in.hasUnrankedBefore(keptBack, x.latest)
	if x.rank == x.highest && !midway && in.savingIsDue(x.rank, x.version.savedApart()) {
		in.saveState(x.rank, in.legacyKeptStates(x.rank))
	}
}

// legacyKeptStates is keptStatesAt below feature.Overlap.
func (in *instance) legacyKeptStates(seq uint64) (kept []*statev1.SavedState) {
	for _, old := range in.saved {
		if !in.isFixed(seq) && seq-old.Seq < MaxReplayed && old.Seq+1 >= in.history.first {
			kept = append(kept, old)
		}
	}
	return kept
}

// legacyProgressAt is progressAt below feature.Overlap.
func (in *instance) legacyProgressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highest: base.Seq, latest: math.MinInt64}, &in.history
	at.complete = !h.has(base.LastSeq) || h.at(base.LastSeq).hasFlag(newestSoFar)
	if base.LastSeq > 1 && h.has(base.LastSeq) {
		at.latest = h.at(base.LastSeq).timelineStep(0, 0).Time
	}
	return at
}
