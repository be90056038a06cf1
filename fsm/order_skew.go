package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The rows of an outbox have the clock of their database, which nothing corrects. So a deadline between a row and a step from elsewhere
// is missed for certain only by more than the tolerance.

// mayBeInTime reports whether only the clocks make a step late for the deadline of an earlier one.
func (x faultExcuser) mayBeInTime(next *step, opener uint64, due int64) bool {
	if !x.in.history.has(opener) || x.in.history.at(opener).outbox() == next.outbox() {
		return false
	}
	return next.eventTime > due && next.eventTime-due <= x.judge.orderTolerance(x.version, x.in).skew
}

// leavesToClocks is leavesDeadlineUndecided for a deadline that the latest step may have met.
func (x faultExcuser) leavesToClocks(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.in.history.has(x.in.latest()) {
		return false
	}
	last := x.in.history.at(x.in.latest())
	meets := f.Kind == rules.Timeout && !x.version.table().MakesNoProgress(*last.t) || slices.Contains(x.version.ruleSet.Expects(f.Rule), last.t.Action)
	if !meets || !x.mayBeInTime(last, f.Seq, f.Deadline.AsTime().UnixNano()) {
		return false
	}
	x.dropDeadline(f)
	x.nameSkewed(possible.OfFinding(f))
	return true
}

// leavesTimeoutToClocks is leavesToClocks for the transition timeout before a step that is about to be added.
func (x faultExcuser) leavesTimeoutToClocks(req *stepRequest, due int64) bool {
	inTime := x.mayBeInTime(&step{stepInput: req.stepInput, orderEvidence: req.orderEvidence}, x.in.latest(), due)
	if inTime {
		x.nameSkewed(possible.OfTimeout(x.in.state, x.in.latest()))
	}
	return inTime
}

func (x faultExcuser) nameSkewed(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.Clocks, false)
	x.in.orderUnknown = true
}
