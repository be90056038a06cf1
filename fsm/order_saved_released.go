package fsm

import (
	"math"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The levels below feature.Overlap save a state only where the steps so far are those that have arrived first.

// saveAsReleased is saveAtPlace below feature.Overlap.
func (x *replayer) saveAsReleased(_ []event, keptBack []uint64) {
	in := x.in
	midway := x.judge.entry.level >= feature.Reconsider && in.stillToPlace(keptBack, x.latest)
	if x.place == x.highest && !midway && in.savingIsDue(x.place, x.p.savedApart()) {
		in.save(x.place, in.keptAsReleased(x.place))
	}
}

// keptAsReleased is keptAt below feature.Overlap.
func (in *instance) keptAsReleased(seq uint64) (kept []*statev1.SavedState) {
	for _, old := range in.saved {
		if !in.isFixed(seq) && seq-old.Seq < MaxReplayed && old.Seq+1 >= in.history.first {
			kept = append(kept, old)
		}
	}
	return kept
}

// progressAsReleased is progressAt below feature.Overlap.
func (in *instance) progressAsReleased(base *statev1.SavedState) progress {
	at, h := progress{place: base.Seq, highest: base.Seq, latest: math.MinInt64}, &in.history
	at.complete = !h.has(base.LastSeq) || h.at(base.LastSeq).is(newest)
	if base.LastSeq > 1 && h.has(base.LastSeq) {
		at.latest = h.at(base.LastSeq).when(0, 0).Time
	}
	return at
}
