package judge

import "time"

// This file limits the searches for another order. Budgets are counts of work and not times, so that all replicas give up at the same
// point. One unit is one judged step. A short search has a small budget for each of its steps, and a long search a large, fixed one.

const (
	// freeWorkPerStep is the work for each step of a search that costs no credit, and shortWorkPerStep the budget for each step of a short
	// search.
	freeWorkPerStep, shortWorkPerStep = 2, 8
	// longWork is the budget of a long search, which begins at the oldest saved state in reach.
	longWork = 8192
	// MaxSearchCredit is the most credit that an instance can have, and what it begins with. It earns earnedPerStep units with each step,
	// and one unit whenever the time earnedEvery has passed.
	MaxSearchCredit = 4 * longWork
	earnedPerStep   = 48
	earnedEvery     = int64(time.Millisecond)
	// TimerReorderWork is the extra cost when a search that a timer has begun changes the order. The new order may miss another deadline,
	// which begins another search. The cost keeps that from going on for ever.
	TimerReorderWork = longWork / 4
	// searchPause is how long an instance must have had no step before its undecided faults get one more search, with the budget pauseWork.
	searchPause = int64(2 * time.Second)
	pauseWork   = 2 * longWork
)

// SearchCredit is the work that an instance may still spend on searches for another order. It is a token bucket, which keeps an instance
// with many racing steps from stalling its shard. The zero value is a full bucket, and the credit is always between 0 and MaxSearchCredit.
//
// A little work in each search is free. The upper half of the credit pays for any long search. The lower half is reserved for stable
// faults, which further steps will hardly change. If a long search costs a wallet 4,800 units, it has them back after 100 more steps, or
// after 4.8 seconds.
type SearchCredit struct {
	// FullAt is the total that the instance must have earned in its life (Instance.earnedCredit) for its credit to be full again. So
	// earning changes no stored value.
	FullAt uint64
	// DueInPause is set if a search has left a fault undecided, so that another search is due once the steps pause.
	DueInPause bool
}

// searchBudget limits the work of the searches for one revision, by the credit that the instance has left. The unit is one judged step.
//
// An instance with full credit may make a short and a long search. With a third of it, the short search gets only the free work, and only a
// stable fault gets a long search. With none, only the free work is left.
type searchBudget struct {
	// shortPerStep is the budget of a short search, for each of its steps.
	shortPerStep int
	// long is the budget of a long search. longIfStable is used in its place if an open fault is stable, which means that further steps
	// will hardly change it. 0 allows no long search.
	long, longIfStable int
}

// searchBudget returns the work that the instance can afford at the time now, for a revision with the trigger c. The search in a pause gets
// its budget whatever the credit is.
func (in *Instance) searchBudget(c revisionTrigger, now int64) searchBudget {
	switch left := MaxSearchCredit - int(in.spentCredit(now)); {
	case c.byPause:
		return searchBudget{shortPerStep: shortWorkPerStep, long: pauseWork, longIfStable: pauseWork}
	case left >= MaxSearchCredit/2:
		return searchBudget{shortPerStep: shortWorkPerStep, long: longWork, longIfStable: longWork}
	case left >= longWork:
		return searchBudget{shortPerStep: freeWorkPerStep, longIfStable: longWork}
	case c.byTimer:
		return searchBudget{}
	}
	return searchBudget{shortPerStep: freeWorkPerStep}
}

// creditAfter returns the credit that the instance has left after paying for work at the time now. It does not change the instance.
func (in *Instance) creditAfter(work int, now int64) SearchCredit {
	after := in.Credit
	if work > 0 {
		after.FullAt = in.earnedCredit(now) + min(in.spentCredit(now)+uint64(work), MaxSearchCredit)
	}
	return after
}

// spentCredit returns by how much the credit of the instance is below MaxSearchCredit. A higher debt than that can only come from a restore
// that has set the time back, and is cancelled.
func (in *Instance) spentCredit(now int64) uint64 {
	debt := in.Credit.FullAt - min(in.Credit.FullAt, in.earnedCredit(now))
	if debt > MaxSearchCredit {
		return 0
	}
	return debt
}

// earnedCredit returns all the credit that the instance has earned in its life, by its steps and its age, without any cap.
func (in *Instance) earnedCredit(now int64) uint64 {
	return in.Seq*earnedPerStep + uint64(max(now-in.CreatedAt, 0)/earnedEvery)
}

// PauseSearchAt returns when the steps of the instance will have paused for long enough to search its undecided faults again. due is false
// if no such search is needed.
func (in *Instance) PauseSearchAt() (at int64, due bool) {
	return in.UpdatedAt() + searchPause, in.Credit.DueInPause
}
