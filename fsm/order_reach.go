package fsm

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// overtakenSteps says which steps of a history a new step comes before.
type overtakenSteps struct {
	// lowest is the lowest sequence number among those steps and the ones after them; 0 if the new step happened last.
	lowest uint64
	// rank is the first place that one of those steps has.
	rank uint64
	// notAfter is the highest timeline.Step.NotAfter among those steps.
	notAfter int64
	// newest is the flag for the new step.
	newest bool
	// suspect is set if the new step claims to be older than the beginning, or than a step without an event time. Its clock may be
	// wrong by any amount then.
	suspect bool
}

// limit bounds the steps that stepsOvertakenBy looks at. A step that passes as many has no saved state in reach.
func (r *overtakenSteps) limit(level uint32) int {
	if r.lowest == 0 || level < feature.Overlap {
		return MaxReplayed
	}
	return maxPassed + 1
}

// stepsOvertakenBy walks back from the latest step. For a step in order, it usually looks at that one alone. If afterAdoption is set, an
// adoption stays first like any other beginning.
func (in *instance) stepsOvertakenBy(next *timeline.Step, req *stepRequest, tolerance int64, afterAdoption bool, level uint32) (r overtakenSteps) {
	h, lowest := &in.history, next.Seq
	r.newest = len(req.missing) == 0
	for seq, n := in.latest(), 0; h.has(seq) && n < r.limit(level); seq, n = h.before(seq), n+1 {
		st := h.at(seq)
		begins, untimed := seq == 1 && (st.kind != stepAdopted || afterAdoption), st.happened() == 0 && !st.hasFlag(movable)
		if (begins || untimed) && r.lowest != 0 && !st.hasFlag(guessedBeginning) {
			r.suspect = r.suspect || st.timelineStep(seq, 0).NotAfter > next.Time+tolerance
		}
		if begins { // nothing comes before the beginning
			break
		}
		lowest = min(lowest, seq)
		if untimed || st.belongsToNext(level) {
			continue
		}
		old := st.timelineStep(seq, tolerance)
		earlier := old.Time <= next.Time
		if next.Follows(&old, true) {
			takenAtEnd := !st.hasFlag(movable) && !st.hasFlag(newestSoFar)
			if takenAtEnd && level >= feature.OneStep { // the steps before it may have happened later
				continue
			}
			r.newest = r.newest && earlier && st.hasFlag(newestSoFar)
			break
		}
		if !earlier || old.Follows(next, false) || st.waitedFor(req.id) {
			r.lowest, r.rank = lowest, h.rank(seq)
			r.notAfter, r.newest = max(r.notAfter, old.NotAfter), false
		} else if st.hasFlag(newestSoFar) && !req.overtaken && !next.OnlyByVersion {
			break
		}
		if next.OnlyByVersion && old.Follows(next, false) { // no tolerance explains a higher version
			r.notAfter = maxTime
		}
		r.newest = r.newest && len(st.extra.GetMissingCauses()) == 0
	}
	return r
}

// firstRankFrom returns the first place that a step from seq on has.
func (in *instance) firstRankFrom(seq uint64) uint64 {
	first := seq
	for n := max(seq, in.history.first); n <= in.seq; n++ {
		first = min(first, in.history.rank(n))
	}
	return first
}
