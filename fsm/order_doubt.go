package fsm

import (
	"time"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// A request that seems old was long on its way, or its sender's clock is behind. So its step happened at its event time, or up to
// a doubt later. Nothing is held against an instance that is correct at either end of that time.

// setClockUncertainty adds the doubt about its event time to the evidence of a request.
func (req *stepRequest) setClockUncertainty(millis uint32) {
	if millis != 0 {
		req.editExtra().DoubtMillis = millis
	}
}

// clockUncertainty returns how long after its event time a step may have happened. It did not happen after it arrived.
func (st *step) clockUncertainty() int64 {
	stated := int64(st.extra.GetDoubtMillis()) * int64(time.Millisecond)
	if st.extra.GetMisdated() {
		stated = st.arrived() - st.eventTime
	}
	if stated == 0 || st.eventTime == 0 || st.eventTime >= st.arrived() {
		return 0
	}
	return min(st.eventTime+stated, st.arrived()) - st.eventTime
}

// beforeBeginning reports whether a time lies so far before the beginning of an instance that one of the two must be wrong.
func (sv *specVersionState) beforeBeginning(in *instance, at int64) bool {
	if in.adopted || !in.history.has(1) {
		return false
	}
	first := in.history.at(1)
	dated := first.eventTime != 0 && !first.hasFlag(guessedBeginning)
	return dated && at < min(first.eventTime, first.arrived())-max(rules.Skew, sv.ageLimits.tolerance)
}

// flagIfMisdated adds to the evidence of a request that it is dated before the beginning. A commit proves an order anyway.
func (req *stepRequest) flagIfMisdated(version *specVersionState, in *instance) {
	next := step{time: req.arrived + req.extra.GetHeldNanos(), stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	if req.eventTime != 0 && req.database == 0 && version.beforeBeginning(in, req.eventTime+next.clockUncertainty()) {
		req.editExtra().Misdated = true
	}
}

// minTimeApart returns how far two steps are apart at least, whose times differ by apart.
func minTimeApart(apart int64, a, b *step) int64 {
	earlier := a
	if b.happened() < a.happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.clockUncertainty(), 0)
}

// againstTimes reports whether a step has another place than its event time gives it, because of the clocks.
func (e *orderEvidence) againstTimes() bool { return e.choice()&timeline.AgainstTimes != 0 }
