package fsm

import (
	"iter"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// This file decides for which steps the times prove no order.

// orderTolerance has what that depends on besides the steps.
type orderTolerance struct {
	// exact is set if programs take their times while they hold the row. That counts for the steps that were stored after exactSince.
	exact      bool
	exactSince int64
	// sourcesApart is set from feature.SourcesApart on.
	sourcesApart bool
	// skew is the clock tolerance, from feature.OutboxesWait on.
	skew int64
}

func (j *judge) orderTolerance(version *specVersionState, in *instance) orderTolerance {
	level := j.entry.level
	exact := level >= feature.ExactTimes && version.definition.GetExactTimes()
	c := orderTolerance{exact: exact, exactSince: in.exactSince, sourcesApart: level >= feature.SourcesApart}
	if level >= feature.OutboxesWait {
		c.skew = version.ageLimits.tolerance
	}
	return c
}

// mayBeSkewed reports whether the row of an outbox and a step from elsewhere lie within the tolerance. A relay polls, so the order of
// their arrival cannot confirm their times.
func (st *step) mayBeSkewed(o *step, c orderTolerance) bool {
	if st.outbox() == o.outbox() || c.skew == 0 {
		return false
	}
	first, last := min(st.happened(), o.happened()), max(st.happened(), o.happened())
	return first > 0 && last-first <= c.skew
}

// isCloseTo reports whether two steps are of different processes, and their times prove no order.
func (st *step) isCloseTo(o *step, c orderTolerance) bool {
	return st.hasCloseTime(o, c) && !st.hasProcessOf(o, c) || st.mayBeSkewed(o, c)
}

// hasCloseTime reports whether the times of two steps prove no order, if they are of different processes.
func (st *step) hasCloseTime(o *step, c orderTolerance) bool {
	if st.happened() == 0 || o.happened() == 0 || !st.hasTimeOf(o, c) {
		return false
	}
	oneClock := st.database != 0 && st.database == o.database
	if oneClock {
		return false
	}
	later := st
	if o.happened() > st.happened() {
		later = o
	}
	endsTransaction := later.database != 0 // the other step may be a part of it
	exact := c.exact && min(st.time, o.time) > c.exactSince
	return !exact || endsTransaction || timeline.Tied(st.happened(), o.happened())
}

// maxClose bounds the search for close steps, from the step that arrived last.
const maxClose = 16

// closeTo yields the recent steps up to seq that are close to a step, with their sequence numbers, the newest first.
func (in *instance) closeTo(next *step, seq uint64, c orderTolerance) iter.Seq2[*step, uint64] {
	return func(yield func(*step, uint64) bool) {
		for n := seq; n > 1 && in.history.has(n) && seq-n < maxClose; n-- {
			if st := in.history.at(n); st.isCloseTo(next, c) && !yield(st, n) {
				return
			}
		}
	}
}

// hasTimeOf reports whether the times of two steps are close. A row may have its time from a column, and a commit long after that.
func (st *step) hasTimeOf(o *step, c orderTolerance) bool {
	if timeline.Close(st.happened(), o.happened()) || st.mayBeSkewed(o, c) {
		return true
	}
	dated := st.eventTime != 0 && o.eventTime != 0
	return c.sourcesApart && dated && timeline.Close(st.eventTime, o.eventTime)
}

// hasProcessOf reports whether nothing tells the processes of two steps apart. Two logs may be those of one process, if both name it.
func (st *step) hasProcessOf(o *step, c orderTolerance) bool {
	if !st.stamp.SameProcess(o.stamp) {
		return false
	}
	if !c.sourcesApart || st.hasReporterOf(o) {
		return true
	}
	return st.database|o.database == 0 && st.stamp.Fields().Replica != ""
}

// hasReporterOf reports whether two steps are both of programs, or of one source.
func (st *step) hasReporterOf(o *step) bool {
	if !st.hasFlag(ofSource) || !o.hasFlag(ofSource) {
		return st.hasFlag(ofSource) == o.hasFlag(ofSource)
	}
	return st.source == o.source && st.database == o.database
}
