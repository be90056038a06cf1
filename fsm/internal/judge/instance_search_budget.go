package judge

import "time"

// The budgets of searches are counts of work, so that all replicas give up at the same point. One unit is a step that is judged.
// A little work is free. For the rest an instance saves up, so that a busy one cannot stall its shard. It spends the upper half of its
// savings at once. The lower half is for the faults that further steps will hardly change any more.

const (
	// freeWork is the free work for each step of a search, and shortWork the budget for each step of a short one.
	freeWork, shortWork = 2, 8
	// longWork is the budget of a search from the furthest state.
	longWork = 8192
	// An instance begins with MaxSearchCredit. It earns earnedPerStep with each step, and one unit in each earnedEvery.
	MaxSearchCredit = 4 * longWork
	earnedPerStep   = 48
	earnedEvery     = int64(time.Millisecond)
	// TurnWork is the price of another order for a deadline that has passed. That order may bring up the next deadline, but not for ever.
	TurnWork = longWork / 4
	// Once the steps of an instance have paused for a while, what is undecided gets one search with pauseWork.
	searchPause = int64(2 * time.Second)
	pauseWork   = 2 * longWork
)

// SearchCredit is what an instance has left for searches. The zero value has all.
type SearchCredit struct {
	// PaidAt is what the instance must have earned in its life to have all again.
	PaidAt uint64
	// InPause is set if a search is due once the steps pause.
	InPause bool
}

// searchBudget is what an instance can afford.
type searchBudget struct {
	// short is the budget for each step of a short search.
	short int
	// long is the budget of a long search, and aged that for faults which further steps will hardly change. Either may be 0.
	long, aged int
}

func (in *Instance) searchBudget(c revisionCause, now int64) searchBudget {
	switch left := MaxSearchCredit - int(in.spentCredit(now)); {
	case c.ofPause:
		return searchBudget{short: shortWork, long: pauseWork, aged: pauseWork}
	case left >= MaxSearchCredit/2:
		return searchBudget{short: shortWork, long: longWork, aged: longWork}
	case left >= longWork:
		return searchBudget{short: freeWork, aged: longWork}
	case c.ofTimer:
		return searchBudget{}
	}
	return searchBudget{short: freeWork}
}

// creditAfter returns the savings of an instance after some work.
func (in *Instance) creditAfter(work int, now int64) SearchCredit {
	after := in.Credit
	if work > 0 {
		after.PaidAt = in.earnedCredit(now) + min(in.spentCredit(now)+uint64(work), MaxSearchCredit)
	}
	return after
}

// spentCredit returns how much of its savings an instance lacks. A restore that has set the time back cancels the debt.
func (in *Instance) spentCredit(now int64) uint64 {
	debt := in.Credit.PaidAt - min(in.Credit.PaidAt, in.earnedCredit(now))
	if debt > MaxSearchCredit {
		return 0
	}
	return debt
}

// earnedCredit returns the work that an instance has earned in its life.
func (in *Instance) earnedCredit(now int64) uint64 {
	return in.Seq*earnedPerStep + uint64(max(now-in.CreatedAt, 0)/earnedEvery)
}

// PauseEnds returns when the search in a pause is due, if one is.
func (in *Instance) PauseEnds() (at int64, due bool) {
	return in.UpdatedAt() + searchPause, in.Credit.InPause
}
