package timeline

import "time"

// closeness is how far apart two processes may stamp their steps in the wrong order, even by one clock: a process takes the time
// after its commit, when the next process is at work already.
const closeness = int64(100 * time.Millisecond)

// UsualDelay is how long a step may well be on its way. It covers the pauses between the retries of clients.
const UsualDelay = 10 * time.Second

// Close reports whether two event times of different processes are too close to prove an order. A time in whole seconds stands for all of
// that second.
func Close(a, b int64) bool {
	const second = int64(time.Second)
	a, b = min(a, b), max(a, b)
	return b-closeness <= a || a%second == 0 && b-second < a
}

// CloseSince returns a time before which none is close to the time at.
func CloseSince(at int64) int64 { return min(at-closeness, at-at%int64(time.Second)) }

// Tied reports whether two event times prove no order even if they are exact. A time in whole seconds or milliseconds stands for all of
// that unit.
func Tied(a, b int64) bool {
	a, b = min(a, b), max(a, b)
	within := func(unit time.Duration) bool { return a%int64(unit) == 0 && b-int64(unit) < a }
	return a == b || within(time.Millisecond) || within(time.Second)
}

// OrderUncertain reports whether s may have happened after the step later, since a clock may be wrong by enough to explain their times.
// arrivedFirst is set if later arrived before s, and oneClock if one process has dated both.
func (s *Step) OrderUncertain(later *Step, arrivedFirst, oneClock bool) bool {
	if arrivedFirst && s.Time < later.Time && s.Near(later) {
		return true
	}
	slowAlike := oneClock && later.Uncertainty > 0
	return later.Time < s.Time+s.Uncertainty && !slowAlike
}

// Passed returns the steps that were overtaken: each stands in the arrangement list behind a step that follows it in the arrangement
// original.
func Passed(list, original []int) (passed []int) {
	places := make([]int, len(list))
	for place, i := range original {
		places[i] = place
	}
	furthest := -1
	for _, i := range list {
		if places[i] < furthest {
			passed = append(passed, i)
		}
		furthest = max(furthest, places[i])
	}
	return passed
}
