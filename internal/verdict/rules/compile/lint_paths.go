package compile

import (
	"math"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// pathAnalysis answers which steps can come before which, on the paths from the initial state of a specification. For `unpaid --[pay]->
// paid --[ship]-> shipped`, it finds that exactly one pay comes before ship, and no ship before pay.
type pathAnalysis struct {
	initial string
	leaving map[string][]spec.Transition
	// byAction has the transitions that an instance can reach, by their actions. reentered is set if one of them leads to the initial
	// state.
	byAction  map[string][]spec.Transition
	reentered bool
	// counts caches the results of countsOf, by action.
	counts map[string]*actionCounts
}

// actionCounts says, for each state, how many steps with one action an instance can have taken when it is in that state.
type actionCounts struct {
	// least has the smallest number of such steps on any path to each state.
	least map[string]int
	// once and twice have the states in which the action may have come at least that often.
	once, twice map[string]bool
}

func newPathAnalysis(initial string, all []spec.Transition, leaving map[string][]spec.Transition) *pathAnalysis {
	p := &pathAnalysis{initial: initial, leaving: leaving, byAction: map[string][]spec.Transition{}, counts: map[string]*actionCounts{}}
	reached := p.reach([]string{initial})
	for _, t := range all {
		if reached[t.From] {
			p.byAction[t.Action] = append(p.byAction[t.Action], t)
			p.reentered = p.reentered || t.To == initial
		}
	}
	return p
}

// reach returns the states in todo, and all states that can follow them.
func (p *pathAnalysis) reach(todo []string) map[string]bool {
	reached := map[string]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		if reached[todo[0]] {
			continue
		}
		reached[todo[0]] = true
		for _, t := range p.leaving[todo[0]] {
			todo = append(todo, t.To)
		}
	}
	return reached
}

func (p *pathAnalysis) goesOnUnseen(state string) bool {
	return slices.ContainsFunc(p.leaving[state], func(t spec.Transition) bool { return t.Action == spec.Internal })
}

// mayPrecede reports whether a step with one action can come before a step with another.
func (p *pathAnalysis) mayPrecede(earlier, later string) bool {
	return slices.ContainsFunc(p.byAction[later], func(t spec.Transition) bool {
		_, most := p.countBefore(t.From, earlier)
		return most > 0
	})
}

// countBefore returns the least and the most steps with an action that an instance in a state can have taken. most is math.MaxInt if it can
// be more than 1.
func (p *pathAnalysis) countBefore(state, action string) (least, most int) {
	switch action {
	case spec.Initialisation:
		return 1, 1
	case spec.Internal: // such a step need not be reported
		return 0, math.MaxInt
	}
	if p.counts[action] == nil {
		p.counts[action] = p.countsOf(action)
	}
	switch c := p.counts[action]; {
	case c.twice[state]:
		return c.least[state], math.MaxInt
	case c.once[state]:
		return c.least[state], 1
	}
	return 0, 0
}

func (p *pathAnalysis) countsOf(action string) *actionCounts {
	c := &actionCounts{least: map[string]int{}}
	var after, afterSecond []string
	for _, t := range p.byAction[action] {
		after = append(after, t.To)
	}
	c.once = p.reach(after)
	for _, t := range p.byAction[action] {
		if c.once[t.From] {
			afterSecond = append(afterSecond, t.To)
		}
	}
	c.twice = p.reach(afterSecond)
	for n, todo := 0, []string{p.initial}; len(todo) > 0; n++ {
		var further []string
		for ; len(todo) > 0; todo = todo[1:] {
			if _, known := c.least[todo[0]]; known {
				continue
			}
			c.least[todo[0]] = n
			for _, t := range p.leaving[todo[0]] {
				if t.Action == action {
					further = append(further, t.To)
				} else {
					todo = append(todo, t.To)
				}
			}
		}
		todo = further
	}
	return c
}
