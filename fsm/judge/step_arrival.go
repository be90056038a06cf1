package judge

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// This file is about the steps whose arrival stands in for their time: those that a program has sent without a time, and those that are
// dated in the future.

// IsDatedByArrival reports whether a program has sent the step without a time, so that its arrival counts as the time at which it happened.
// The arrival is like a time that is read after the commit. The event time stays empty.
func (e *OrderEvidence) IsDatedByArrival() bool { return e.Database == 0 && e.HasFlag(DatedByArrival) }

// IsDatedAhead reports whether the time of the step lies so far after its arrival that it cannot be true. The step is then ranked by its
// arrival, but may have happened at any earlier time.
func (st *Step) IsDatedAhead() bool { return st.Happened() > st.arrived()+rules.Skew }

// mayPrecedeByReplacedTime reports whether the step is dated in the future, and the step o did not clearly happen after it had arrived.
func (st *Step) mayPrecedeByReplacedTime(o *Step) bool {
	if !st.IsDatedAhead() {
		return false
	}
	other := o.Happened()
	return other <= st.arrived() || timeline.Close(st.arrived(), other) || o.IsDatedAhead()
}

// replacesTime reports whether the judge ranks a step of the instance by its arrival although it has a time, and must list that.
func (j *Judge) replacesTime(version *SpecVersionState, in *Instance, st *Step) bool {
	return st.IsDatedAhead() && j.Entry.Level >= feature.FutureTimes && j.UsesOrderEvidence(version) && !in.Rules.GetEventClock()
}
