package spec

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// compose returns the initial state and the reachable transitions of parts that run side by side.
// It lists the transitions state by state in the order in which it finds the states, and in each
// state in the order of the parts. The result depends only on the parts. The error is a
// *FieldError.
func compose(parts []Part) (initial string, together []Transition, err error) {
	if err := checkParts(parts); err != nil {
		return "", nil, err
	}
	c := newComposer(parts)
	for at := 0; at < len(c.order); at++ {
		if c.leave(at); len(c.steps) > MaxTransitions {
			return "", nil, c.tooMany(parts)
		}
	}
	if len(c.steps) == 0 {
		return "", nil, &FieldError{Field: "parts", Problem: "can take no first step", Hint: "parts that share an action take it only together: rename the action where it means something else, or correct an initial_state", Kind: Malformed}
	}
	return c.write()
}

// maxNamed bounds the number of parts that an error names.
const maxNamed = 5

// tooMany returns an error that names the parts whose states multiply, the largest first. It
// leaves out parts that never left their first state.
func (c *composer) tooMany(parts []Part) error {
	var moving []int
	for i := range parts {
		if slices.ContainsFunc(c.order, func(state string) bool { return state[2*i:2*i+2] != c.order[0][2*i:2*i+2] }) {
			moving = append(moving, i)
		}
	}
	slices.SortStableFunc(moving, func(a, b int) int { return len(c.parts[b].states) - len(c.parts[a].states) })
	var names []string
	for _, i := range moving[:min(len(moving), maxNamed)] {
		names = append(names, fmt.Sprintf("%s (%d)", quote(parts[i].Name), len(c.parts[i].states)))
	}
	if more := len(moving) - maxNamed; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return &FieldError{Field: "parts", Problem: fmt.Sprintf("give more than %d transitions when they run side by side, which is the limit: the numbers of their states multiply, %s", MaxTransitions, strings.Join(names, ", ")),
		Hint: "let them share the actions at which one waits for another, or write one of them as a specification of its own", Kind: Limit}
}

// composer finds the combined states that parts can reach. A combined state is a string with
// two bytes for the state of each part: parts have at most 2*MaxTransitions+1 states.
type composer struct {
	parts   []side
	actions []string // Internal is the first
	// having has, for each action, the parts that have the action, in their order.
	having [][]int
	// number has the position in order of each combined state.
	number map[string]int
	order  []string
	steps  []combinedStep
}

// side is a part with numbers instead of names.
type side struct {
	states []string
	// leaving has, for each state, the actions of the transitions that leave it, in the order of
	// the part.
	leaving [][]int
	// targets has the states to which an action leads from a state.
	targets map[[2]int][]int
	// able has a bit for each state and action. A state may have thousands of actions that wait
	// for other parts, and the composer checks them in every combined state.
	able  []uint64
	words int // number of elements of able for one state
}

func (s *side) can(state, action int) bool {
	return s.able[state*s.words+action/64]&(1<<(action%64)) != 0
}

// combinedStep is a transition between positions of composer.order.
type combinedStep struct{ from, action, to int }

func newComposer(parts []Part) *composer {
	c := &composer{actions: []string{Internal}, having: [][]int{nil}, number: map[string]int{}}
	actions := map[string]int{Internal: 0}
	start := make([]byte, 0, 2*len(parts))
	for i, p := range parts {
		s := side{targets: make(map[[2]int][]int, len(p.Transitions))}
		index := map[string]int{}
		state := func(name string) int {
			n, ok := index[name]
			if !ok {
				n = len(s.states)
				index[name] = n
				s.states, s.leaving = append(s.states, name), append(s.leaving, nil)
			}
			return n
		}
		start = binary.BigEndian.AppendUint16(start, uint16(state(p.InitialState)))
		for _, t := range p.Transitions {
			a, ok := actions[t.Action]
			if !ok {
				a = len(c.actions)
				actions[t.Action] = a
				c.actions, c.having = append(c.actions, t.Action), append(c.having, nil)
			}
			if having := c.having[a]; len(having) == 0 || having[len(having)-1] != i {
				c.having[a] = append(having, i)
			}
			from, to := state(t.From), state(t.To)
			at := [2]int{from, a}
			if len(s.targets[at]) == 0 {
				s.leaving[from] = append(s.leaving[from], a)
			}
			s.targets[at] = append(s.targets[at], to)
		}
		c.parts = append(c.parts, s)
	}
	for i := range c.parts {
		s := &c.parts[i]
		s.words = len(c.actions)/64 + 1
		s.able = make([]uint64, len(s.states)*s.words)
		for at := range s.targets {
			s.able[at[0]*s.words+at[1]/64] |= 1 << (at[1] % 64)
		}
	}
	c.find(start)
	return c
}

// find returns the position of a combined state, which it adds if it is new.
func (c *composer) find(state []byte) int {
	n, ok := c.number[string(state)]
	if !ok {
		n = len(c.order)
		c.order = append(c.order, string(state))
		c.number[c.order[n]] = n
	}
	return n
}

// leave adds all steps that start in the combined state at a position.
func (c *composer) leave(at int) {
	stayed := false // whether an internal step from the state to itself is listed already: one is enough, whichever part takes it
	for i := range c.parts {
		for _, action := range c.parts[i].leaving[c.state(at, i)] {
			switch having := c.having[action]; {
			case action == 0:
				c.move(at, action, []int{i}, []byte(c.order[at]), &stayed)
			case having[0] == i && c.possible(at, action): // only for the first part that has the action: move also moves the others
				c.move(at, action, having, []byte(c.order[at]), nil)
			}
		}
	}
}

// possible reports whether every part that has the action can take it.
func (c *composer) possible(at, action int) bool {
	for _, p := range c.having[action] {
		if !c.parts[p].can(c.state(at, p), action) {
			return false
		}
	}
	return true
}

// state returns the state of a part in the combined state at a position.
func (c *composer) state(at, part int) int {
	s := c.order[at]
	return int(s[2*part])<<8 | int(s[2*part+1])
}

// move adds the steps in which all given parts take the action. It calls itself for one part after
// the other: next has the new states of the parts that have already taken the action.
func (c *composer) move(at, action int, parts []int, next []byte, stayed *bool) {
	if len(parts) == 0 {
		to := c.find(next)
		if stayed != nil && to == at {
			if *stayed {
				return
			}
			*stayed = true
		}
		c.steps = append(c.steps, combinedStep{at, action, to})
		return
	}
	p := parts[0]
	for _, to := range c.parts[p].targets[[2]int{c.state(at, p), action}] {
		if len(c.steps) > MaxTransitions {
			return
		}
		binary.BigEndian.PutUint16(next[2*p:], uint16(to))
		c.move(at, action, parts[1:], next, stayed)
	}
}

// write replaces the numbers of states and actions by their names.
func (c *composer) write() (initial string, together []Transition, err error) {
	names := make([]string, len(c.order))
	words := make([]string, len(c.parts))
	for at := range c.order {
		for i, p := range c.parts {
			words[i] = p.states[c.state(at, i)]
		}
		if names[at] = strings.Join(words, stateSeparator); len(names[at]) > MaxNameBytes {
			return "", nil, &FieldError{Field: "parts", Problem: fmt.Sprintf("can together reach the state %s, whose name has %d bytes: the limit is %d", quote(names[at]), len(names[at]), MaxNameBytes),
				Hint: "give their states shorter names", Kind: Limit}
		}
	}
	for _, s := range c.steps {
		together = append(together, Transition{From: names[s.from], Action: c.actions[s.action], To: names[s.to]})
	}
	return names[0], together, nil
}
