package fsm

import "time"

// The budgets of searches are counts of work, so that all replicas give up at the same point. One unit is a step that is judged.
// A little work is free. For the rest an instance saves up, so that a busy one cannot stall its shard. It spends the upper half of its
// savings at once. The lower half is for the faults that further steps will hardly change any more.

const (
	// freeWork is the free work for each step of a search, and shortWork the budget for each step of a short one.
	freeWork, shortWork = 2, 8
	// longWork is the budget of a search from the furthest state.
	longWork = 8192
	// An instance begins with maxSavings. It earns earnedPerStep with each step, and one unit in each earnedEvery.
	maxSavings    = 4 * longWork
	earnedPerStep = 48
	earnedEvery   = int64(time.Millisecond)
	// turnWork is the price of another order for a deadline that has passed. That order may bring up the next deadline, but not for ever.
	turnWork = longWork / 4
	// Once the steps of an instance have paused for a while, what is undecided gets one search with pauseWork.
	pause     = int64(2 * time.Second)
	pauseWork = 2 * longWork
)

// savings is what an instance has left for searches. The zero value has all.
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
	if debt > maxSavings {
		return 0
	}
	return debt
}

// means is what an instance can afford.
type means struct {
	// short is the budget for each step of a short search.
	short int
	// long is the budget of a long search, and aged that for faults which further steps will hardly change. Either may be 0.
	long, aged int
}

func (in *instance) means(c prompt, now int64) means {
	switch left := maxSavings - int(in.debt(now)); {
	case c.ofPause:
		return means{short: shortWork, long: pauseWork, aged: pauseWork}
	case left >= maxSavings/2:
		return means{short: shortWork, long: longWork, aged: longWork}
	case left >= longWork:
		return means{short: freeWork, aged: longWork}
	case c.ofTimer:
		return means{}
	}
	return means{short: freeWork}
}

// savingsAfter returns the savings of an instance after some work.
func (in *instance) savingsAfter(work int, now int64) savings {
	after := in.savings
	if work > 0 {
		after.paidAt = in.earned(now) + min(in.debt(now)+uint64(work), maxSavings)
	}
	return after
}

// pauseEnds returns when the search in a pause is due, if one is.
func (in *instance) pauseEnds() (at int64, due bool) {
	return in.updatedAt() + pause, in.savings.inPause
}
