package fsm

import (
	"time"

	"github.com/spexio/spex/internal/verdict/timeline"
)

// A request that seems old was long on its way, or its sender's clock is behind. So its step happened at its event time, or up to
// a doubt later. Nothing is held against an instance that is correct at either end of that time.

// noteDoubt adds the doubt about its event time to the evidence of a request.
func (req *request) noteDoubt(millis uint32) {
	if millis != 0 {
		req.editRare().DoubtMillis = millis
	}
}

// doubt returns how long after its event time a step may have happened. It did not happen after it arrived.
func (st *step) doubt() int64 {
	stated := int64(st.rare.GetDoubtMillis()) * int64(time.Millisecond)
	if stated == 0 || st.eventTime == 0 || st.eventTime >= st.arrived() {
		return 0
	}
	return min(st.eventTime+stated, st.arrived()) - st.eventTime
}

// lessDoubt returns how far two steps are apart at least, whose times differ by apart.
func lessDoubt(apart int64, a, b *step) int64 {
	earlier := a
	if b.happened() < a.happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.doubt(), 0)
}

// againstTimes reports whether a step has another place than its event time gives it, because of the clocks.
func (e *evidence) againstTimes() bool { return e.choice()&(timeline.AsArrived|timeline.Later) != 0 }

// firstThatMayFollow returns the first step whose doubt reaches beyond the step that arrived last, or else that step itself.
func (in *instance) firstThatMayFollow() uint64 {
	h, first := &in.history, in.seq
	last := h.at(in.seq).happened()
	for seq := in.seq - 1; seq > 1 && h.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := h.at(seq)
		if !st.passable() {
			break
		}
		if doubt := st.doubt(); doubt > 0 && st.eventTime+doubt > last {
			first = seq
		}
	}
	return first
}

// tryDoubts tries the order that the steps have if the clocks in doubt are behind.
func (o *orderSearch) tryDoubts() {
	var inDoubt []int
	for i := range o.steps {
		if o.steps[i].Doubt > 0 {
			inDoubt = append(inDoubt, i)
		}
	}
	o.try(inDoubt, func(c timeline.Choice) timeline.Choice { return c | timeline.Later })
}
