package judge

import "time"

// This file limits the searches for another order of an instance's steps. Budgets are counts of work and not times, so that all replicas
// give up at the same point. One unit is one judged step. A short search begins at a nearby saved state, and has a small budget for each
// step after that. A long search begins further back, and has a large, fixed budget.

const (
	// freeWorkPerStep and shortWorkPerStep say how many steps a search for another order may judge, for each step that it covers. The first
	// is the work that is not taken from the instance's credit (SearchCredit). The second is the budget of a short search, which begins at
	// a nearby saved state.
	freeWorkPerStep, shortWorkPerStep = 2, 8
	// longWork is how many steps a long search for another order may judge. Such a search begins at the oldest usable saved state.
	longWork = 8192
	// MaxSearchCredit is the most work, in judged steps, that an instance can save up for searches for another order, and what it begins
	// with. It earns earnedPerStep units with each step, and one unit whenever the time earnedEvery has passed.
	MaxSearchCredit = 4 * longWork
	earnedPerStep   = 48
	earnedEvery     = int64(time.Millisecond)
	// TimerReorderWork is the extra work that is taken from an instance's credit when a missed deadline has begun a search, and the search
	// changes the order of the steps. The new order may miss another deadline, which begins another search. The cost keeps that from going
	// on for ever.
	TimerReorderWork = longWork / 4
	// searchPause is how long an instance must have had no step before it gets one more search for another order, if earlier searches ran
	// out of budget. pauseWork is how many steps that search may judge.
	searchPause = int64(2 * time.Second)
	pauseWork   = 2 * longWork
)

// SearchCredit is the work that an instance may still spend on searches for another order. It is a token bucket, which keeps an instance
// with many racing steps from stalling its shard. The zero value is a full bucket, and the credit is always between 0 and MaxSearchCredit.
//
// A little work in each search is free. The upper half of the credit pays for any long search, one that goes back as far as a replay can.
// The lower half is reserved for long searches about stable faults, which further steps will hardly change. If a long search costs a wallet
// 4,800 units (judged steps), it has them back after 100 more steps, or after 4.8 seconds.
type SearchCredit struct {
	// FullAt is the total of work that the instance must have earned in its life, by its steps and its age, for its credit to be full
	// again. That total is computed (Instance.earnedCredit), so earning changes no stored value.
	FullAt uint64
	// DueInPause is set if a search for another order ran out of budget before it could prove or avoid a fault, so that another search is
	// due once the instance has had no step for a while.
	DueInPause bool
}

// searchBudget limits the work of the searches for another order in one revision, by the credit that the instance has left. The unit is one
// judged step. A short search begins at a nearby saved state, and a long one at the oldest usable one.
//
// An instance with full credit may make a short and a long search. With a third of it, the short search gets only the little work that
// costs no credit, and only a fault that further steps will hardly change gets a long search. With none, only that free work is left.
type searchBudget struct {
	// shortPerStep is how many steps a short search, one from a nearby saved state, may judge for each step that it covers.
	shortPerStep int
	// long is how many steps a long search, one from the oldest usable saved state, may judge. longIfStable takes its place if a fault that
	// needs the search is stable, which means that further steps will hardly change it. 0 allows no long search.
	long, longIfStable int
}

// searchBudget returns the work that the instance can afford at the time now, to search for another order of its steps. c is what has
// caused the search. The extra search that is made when steps have paused gets its budget whatever credit is left.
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

// creditAfter returns the credit for searches that the instance has left at the time now, after paying for the given work, in judged steps.
// It does not change the instance.
func (in *Instance) creditAfter(work int, now int64) SearchCredit {
	after := in.Credit
	if work > 0 {
		after.FullAt = in.earnedCredit(now) + min(in.spentCredit(now)+uint64(work), MaxSearchCredit)
	}
	return after
}

// spentCredit returns how much of its credit for searches the instance has spent and not yet earned back. More than the whole credit
// (MaxSearchCredit) can only come from a restore that has set the time back, and counts as 0.
func (in *Instance) spentCredit(now int64) uint64 {
	debt := in.Credit.FullAt - min(in.Credit.FullAt, in.earnedCredit(now))
	if debt > MaxSearchCredit {
		return 0
	}
	return debt
}

// earnedCredit returns all the credit for searches that the instance has earned in its life, by its steps and its age, without any cap.
func (in *Instance) earnedCredit(now int64) uint64 {
	return in.Seq*earnedPerStep + uint64(max(now-in.CreatedAt, 0)/earnedEvery)
}

// PauseSearchAt returns when the instance, if no step comes, gets one more search for another order, about the faults for which earlier
// searches ran out of budget. due is false if no such search is needed.
func (in *Instance) PauseSearchAt() (at int64, due bool) {
	return in.UpdatedAt() + searchPause, in.Credit.DueInPause
}
