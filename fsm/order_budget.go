package fsm

import "time"

// The budgets of searches are counts of work, so that all replicas give up at the same point. One unit is a step that is judged.
// A short search is always affordable. For long ones an instance saves up, so a busy one cannot stall its shard.

const (
	// shortWork is the budget of a short search for each of its steps, and longWork the most for a long search.
	shortWork = 8
	longWork  = 8192
	// An instance begins with maxSavings. It earns earnedPerStep with each step, and one unit in each earnedEvery.
	maxSavings    = 4 * longWork
	earnedPerStep = 48
	earnedEvery   = int64(time.Millisecond)
	// Once the steps of an instance have paused for a while, what is undecided gets one search with pauseWork.
	pause     = int64(2 * time.Second)
	pauseWork = 2 * longWork
)

// savings is what an instance has left for long searches. The zero value has all.
type savings struct {
	// paidAt is what the instance must have earned in its life to have all again.
	paidAt uint64
	// inPause is set if a search is due once the steps pause.
	inPause bool
}

// earned returns the work that an instance has earned in its life.
func (in *instance) earned(now int64) uint64 {
	return in.seq*earnedPerStep + uint64(max(now-in.createdAt, 0)/earnedEvery)
}

// debt returns how much of its savings an instance lacks. A restore that has set the time back cancels the debt.
func (in *instance) debt(now int64) uint64 {
	debt := in.savings.paidAt - min(in.savings.paidAt, in.earned(now))
	if debt > 2*maxSavings {
		return 0
	}
	return debt
}

// longBudget returns the budget for a long search, or 0 if the savings are too low for one to be worth beginning.
func (in *instance) longBudget(c prompt, now int64) int {
	left := maxSavings - int(in.debt(now))
	switch {
	case c.ofPause:
		return pauseWork
	case left < longWork/2:
		return 0
	}
	return min(left, longWork)
}

// savingsAfter returns the savings of an instance after some work.
func (in *instance) savingsAfter(work int, now int64) savings {
	after := in.savings
	if work > 0 {
		after.paidAt = in.earned(now) + in.debt(now) + uint64(work)
	}
	return after
}

// pauseEnds returns when the search in a pause is due, if one is.
func (in *instance) pauseEnds() (at int64, due bool) {
	return in.updatedAt() + pause, in.savings.inPause
}
