package lts

import "slices"

// Equivalent reports whether two minimal systems are equivalent by e, which must be Strong,
// DivergencePreservingBranching or Branching. Both systems must come from Minimize for e, and their
// labels must be of one alphabet. Minimal systems are equivalent exactly if they are isomorphic.
// Checking this takes far less time than comparing the original systems, and the two systems can be
// minimised concurrently.
func Equivalent(a, b *LTS, e Equivalence) bool {
	switch Isomorphic(a, b) {
	case Yes:
		return true
	case No:
		return false
	}
	return Compare(a, b, e, Limits{}).Holds == Yes
}

// Isomorphic reports whether two systems are the same up to the numbers of their states. It ignores
// states that the initial state does not reach. Labels must be of one alphabet. Isomorphic takes
// linear time. The answer is Unknown if too many states of one system look alike, which is rare if
// no two of them are equivalent.
//
// The look of a state is a hash of the steps that can follow from it, up to some depth. If an
// isomorphism maps one state to another, both have the same look. So a collision of hashes costs
// time and nothing else.
//
// An isomorphism maps the initial state of a to that of b. Suppose that it maps x to y, and that x
// has only one step with a certain label to a state with a certain look. Then y must have exactly
// one such step too, and the isomorphism maps the target of the first step to the target of the
// second. In this way, nearly all pairs of states are forced one after the other. If the states of
// a forced pair do not fit, there is no isomorphism.
func Isomorphic(a, b *LTS) Answer {
	m := &matcher{a: a, b: b, toB: unmatched(a.States()), toA: unmatched(b.States())}
	m.lookA, m.lookB = firstLook(a), firstLook(b)
	if !m.pair(a.Initial(), b.Initial()) {
		return No
	}
	for depth := 4; ; depth *= 2 {
		for range depth {
			m.lookA, m.lookB = nextLook(a, m.lookA), nextLook(b, m.lookB)
		}
		switch {
		case !m.run():
			return No
		case len(m.open) == 0:
			return Yes
		case depth >= maxLook:
			return Unknown
		}
	}
}

// maxLook bounds the depth up to which the look of a state is computed.
const maxLook = 64

// none stands for no state.
const none State = -1

func unmatched(n int) []State {
	s := make([]State, n)
	for i := range s {
		s[i] = none
	}
	return s
}

// matcher builds an isomorphism.
type matcher struct {
	a, b         *LTS
	lookA, lookB []uint64
	// toB maps states of a to states of b, and toA is the inverse. The value is none if the partner
	// of a state is not known yet.
	toB, toA []State
	// todo holds states of a that have a partner, and whose steps have not been compared yet.
	todo []State
	// open holds states of a that have a partner, but whose steps look so much alike that some
	// targets have no partner yet.
	open []State

	stepsA, stepsB []lookedStep
}

// lookedStep is a step with the look of its target.
type lookedStep struct {
	label Label
	to    State
	look  uint64
}

func compareLooked(x, y lookedStep) int {
	switch {
	case x.label != y.label:
		return int(x.label) - int(y.label)
	case x.look < y.look:
		return -1
	case x.look > y.look:
		return 1
	}
	return 0
}

// pair records that an isomorphism must map x to y. It returns false if that is impossible.
func (m *matcher) pair(x, y State) bool {
	switch {
	case m.toB[x] == y && m.toA[y] == x:
		return true
	case m.toB[x] != none || m.toA[y] != none || m.lookA[x] != m.lookB[y]:
		return false
	}
	m.toB[x], m.toA[y] = y, x
	m.todo = append(m.todo, x)
	return true
}

// run pairs all states that are forced, and returns false when something does not fit.
func (m *matcher) run() bool {
	for {
		for len(m.todo) > 0 {
			x := m.todo[len(m.todo)-1]
			m.todo = m.todo[:len(m.todo)-1]
			if !m.pairTargets(x) {
				return false
			}
		}
		// The new pairs may have settled choices that were open.
		again := m.open
		before := len(again)
		m.open = nil
		for _, x := range again {
			if !m.pairTargets(x) {
				return false
			}
		}
		if len(m.todo) == 0 && len(m.open) == before {
			return true
		}
	}
}

// pairTargets pairs the targets of the steps of x with those of its partner, wherever there is only
// one choice. It returns false if the steps do not fit.
func (m *matcher) pairTargets(x State) bool {
	y := m.toB[x]
	if len(m.a.Steps(x)) != len(m.b.Steps(y)) {
		return false
	}
	m.stepsA = looked(m.stepsA[:0], m.a.Steps(x), m.lookA)
	m.stepsB = looked(m.stepsB[:0], m.b.Steps(y), m.lookB)
	p, q := m.stepsA, m.stepsB
	open := false
	for i := 0; i < len(p); {
		end := i + 1
		for end < len(p) && compareLooked(p[end], p[i]) == 0 {
			end++
		}
		// The steps of y that look the same must be at the same indexes as those of x.
		if compareLooked(p[i], q[i]) != 0 || compareLooked(p[i], q[end-1]) != 0 || end < len(q) && compareLooked(p[i], q[end]) == 0 {
			return false
		}
		clear, fits := m.pairGroup(p[i:end], q[i:end])
		if !fits {
			return false
		}
		open = open || !clear
		i = end
	}
	if open {
		m.open = append(m.open, x)
	}
	return true
}

// looked appends the steps to out, each with the look of its target, and sorts out by label and
// look.
func looked(out []lookedStep, steps []Step, look []uint64) []lookedStep {
	for _, s := range steps {
		out = append(out, lookedStep{s.Label, s.To, look[s.To]})
	}
	if len(out) > 1 {
		slices.SortFunc(out, compareLooked)
	}
	return out
}

// pairGroup pairs the targets of steps that look alike: p are steps of a, and q steps of b. It can
// do so if at most one target on each side has no partner. clear says whether all targets have
// partners now. fits is false if no isomorphism can pair the targets.
func (m *matcher) pairGroup(p, q []lookedStep) (clear, fits bool) {
	free := 0
	var last State
	for _, s := range p {
		if to := m.toB[s.to]; to == none {
			free, last = free+1, s.to
		} else if !slices.ContainsFunc(q, func(t lookedStep) bool { return t.to == to }) {
			return false, false
		}
	}
	if free != 1 {
		return free == 0, true
	}
	for _, t := range q {
		if m.toA[t.to] == none {
			return true, m.pair(last, t.to)
		}
	}
	// All targets in q have partners, but one in p has none. So the groups do not fit.
	return false, false
}

// blend mixes the value v into the hash h.
func blend(h, v uint64) uint64 {
	h = (h ^ v) * 0x9e3779b97f4a7c15
	return h ^ h>>32
}

// firstLook computes the looks of depth 0, which depend only on the labels of a state's steps.
func firstLook(l *LTS) []uint64 {
	look := make([]uint64, l.States())
	for s := range State(l.States()) {
		h := uint64(1)
		for _, step := range l.Steps(s) {
			h = blend(h, uint64(step.Label))
		}
		look[s] = h
	}
	return look
}

// nextLook extends the looks by one step. It adds up the hashes of the steps, so that their order
// makes no difference.
func nextLook(l *LTS, look []uint64) []uint64 {
	next := make([]uint64, len(look))
	for s := range State(l.States()) {
		h := look[s]
		for _, step := range l.Steps(s) {
			h += blend(uint64(step.Label)+0x51_7c_c1_b7, look[step.To])
		}
		next[s] = blend(h, 0xa5)
	}
	return next
}
