package main

// The part of the oracle that follows docs/verdicts.md#adopted-instances, and the definitions at the top of
// internal/verdict/rules/unseen.go.

import "slices"

// mayComeBetween reports whether an action may be among the steps between two states. Any may, if no way leads there.
func (s naiveSpec) mayComeBetween(from, to, action string) bool {
	onTheWay := func(e edge) bool { return e.action == action && s.leads(from, e.from) && s.leads(e.to, to) }
	return !s.leads(from, to) || slices.ContainsFunc(s.edges, onTheWay)
}

// openAfter reports whether a deadline is open at the end of some way between two states, and of every way.
func (s naiveSpec) openAfter(d naiveDeadline, from, to string, wasOpen bool) (some, every bool) {
	if !s.leads(from, to) {
		return true, false
	}
	open, closed := map[string]bool{from: wasOpen}, map[string]bool{from: !wasOpen}
	for range 2 * len(s.edges) {
		for _, e := range s.edges {
			switch {
			case !open[e.from] && !closed[e.from]:
			case slices.Contains(d.actions, e.action) && e.to != d.exempt:
				open[e.to] = true
			case slices.Contains(d.expect, e.action):
				closed[e.to] = true
			default:
				open[e.to], closed[e.to] = open[e.to] || open[e.from], closed[e.to] || closed[e.from]
			}
		}
	}
	return open[to], !closed[to]
}

// awaits reports whether a deadline matters in a state: an expected action can still come, or the rule is about remarks. Like the
// payments of an order, those are not settled by its state.
func (s naiveSpec) awaits(d naiveDeadline, state string) bool {
	ahead := s.actionsAfter(state)
	return overlap(ahead, d.expect) || slices.Contains(slices.Concat(d.actions, d.expect), remark)
}

// runsFromAdoption reports whether an instance that is adopted in a state has a deadline.
func (s naiveSpec) runsFromAdoption(d naiveDeadline, state string) bool {
	_, every := s.openAfter(d, firstState, state, false)
	return every && s.awaits(d, state) && d.needsNoData()
}

func (d naiveDeadline) needsNoData() bool { return !d.perKey && d.within != absent }
