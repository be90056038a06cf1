package mine

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/internal/logs/logcheck"
)

// endingOdds: a step is an ending if instances rested after it more than so many times as often as they went on.
const endingOdds = 3

// arrival is a step, by its action and the state after it.
type arrival struct{ action, state string }

func (st *step) arrival() arrival { return arrival{st.action.name, st.state} }

// findEndings finds the steps with which instances end, although a few may be reopened, and marks the instances that have ended.
func (s *sample) findEndings() {
	wentOn, rested := map[arrival]int{}, map[arrival]int{}
	var paused, pauses float64
	for _, in := range s.instances {
		for i := 1; i < len(in.steps); i++ {
			wentOn[in.steps[i-1].arrival()]++
			if pause := in.steps[i].time - in.steps[i-1].time; pause > 0 {
				paused += pause
				pauses++
			}
		}
	}
	seenWhole := slices.DeleteFunc(slices.Clone(s.instances), func(in *instance) bool { return in.cut || len(in.steps) == 0 })
	for _, in := range seenWhole {
		// An instance that has been idle for less than the average pause may well go on.
		if last := in.last(); in.until-last.time > paused/pauses {
			rested[last.arrival()]++
		}
	}
	s.endings = map[arrival]bool{}
	for at, n := range rested {
		s.endings[at] = n > endingOdds*wentOn[at]
	}
	for _, in := range seenWhole {
		in.ended = s.endings[in.last().arrival()]
	}
}

func (in *instance) last() *step { return &in.steps[len(in.steps)-1] }

// patienceOf returns after how many seconds an open wait counts as given up. That is the longest wait that ended, if too many open
// ones have outlasted it for that to be chance, and else never.
func patienceOf(longest float64, waits []wait) float64 {
	outlasting := 0
	for _, w := range waits {
		if !w.met && w.end-w.from > longest {
			outlasting++
		}
	}
	if outlasting < fewCases {
		return math.Inf(1)
	}
	return longest
}

// givenUp returns an exception if an instance has given up the wait of a mined deadline or timeout, and else nil. The judge reports
// that only once the limit has passed. since is when the oldest open wait began, and absent if there is none.
func (h *hearing) givenUp(c *candidate, in *Instance, since float64) *Exception {
	if c.hint != nil || since == absent {
		return nil
	}
	if slices.ContainsFunc(in.Steps, func(st logcheck.Step) bool { return st.From != "" }) { // the step may be in the gap
		return nil
	}
	var last arrival
	line := 0
	if n := len(in.Steps) - 1; n >= 0 {
		last = arrival{cmp.Or(in.Steps[n].Action, in.Steps[n].To), in.Steps[n].To}
		line = in.EventOf(n).Line
	}
	hasJustOpened := c.opens != nil && slices.Contains(c.Actions, last.action)
	switch {
	case h.endings[last] && !hasJustOpened:
		return &Exception{ID: in.ID, Line: line, Reason: fmt.Sprintf("%q has ended with %q, and the expected step has not come.", in.ID, last.action)}
	case seconds(in.Until)-since > c.patience:
		return &Exception{ID: in.ID, Line: line, Reason: fmt.Sprintf("%q still waits, and the expected step usually comes much sooner.", in.ID)}
	}
	return nil
}
