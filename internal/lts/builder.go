package lts

import (
	"fmt"
	"math"
	"slices"
)

// edge is a transition of a Builder.
type edge struct {
	from State
	step Step
}

// Builder collects states and transitions. The zero value is empty. A Builder can still be used
// after Build. It needs 12 bytes of memory for each transition, and Build needs another 8.
type Builder struct {
	states int32
	edges  []edge
}

// Grow makes room for the given number of further transitions, so that adding them copies nothing.
func (b *Builder) Grow(transitions int) { b.edges = slices.Grow(b.edges, transitions) }

// AddState adds a state and returns it.
func (b *Builder) AddState() State { return b.AddStates(1) }

// AddStates adds n states and returns the first new state. It panics if there are more states than
// a State can number.
func (b *Builder) AddStates(n int) State {
	if n < 0 || n > math.MaxInt32-int(b.states) {
		panic(fmt.Sprintf("lts: %d states more than %d", n, b.states))
	}
	first := b.states
	b.states += int32(n)
	return first
}

// Add adds a transition; both states must have been added before, and the label must not be negative.
func (b *Builder) Add(from State, label Label, to State) {
	if from < 0 || from >= b.states || to < 0 || to >= b.states || label < 0 {
		panic(fmt.Sprintf("lts: transition (%d, %d, %d) in a system of %d states", from, label, to, b.states))
	}
	b.edges = append(b.edges, edge{from, Step{label, to}})
}

// AddLTS adds a copy of all states and transitions of l. It returns the offset of the copies: the
// copy of state s is s plus the offset. To combine two systems and nothing else, Union is cheaper.
func (b *Builder) AddLTS(l *LTS) State {
	shift := b.AddStates(l.States())
	b.Grow(l.Transitions())
	for s := range State(l.States()) {
		for _, step := range l.Steps(s) {
			b.edges = append(b.edges, edge{s + shift, Step{step.Label, step.To + shift}})
		}
	}
	return shift
}

// Clone returns a builder with the same content. Later additions to one of the two builders do not
// change the other one.
func (b *Builder) Clone() *Builder {
	return &Builder{states: b.states, edges: slices.Clip(b.edges)}
}

// Build builds the LTS with the given initial state, which must have been added.
func (b *Builder) Build(initial State) *LTS {
	if initial < 0 || initial >= b.states {
		panic(fmt.Sprintf("lts: initial state %d in a system of %d states", initial, b.states))
	}
	if len(b.edges) > math.MaxInt32 {
		panic(fmt.Sprintf("lts: %d transitions", len(b.edges)))
	}
	// Count, place, then sort and deduplicate the steps of each state.
	offsets := make([]int32, b.states+1)
	for i := range b.edges {
		offsets[b.edges[i].from+1]++
	}
	countsToStarts(offsets)
	steps := make([]Step, len(b.edges))
	for i := range b.edges {
		e := &b.edges[i]
		steps[offsets[e.from+1]] = e.step
		offsets[e.from+1]++
	}
	return &LTS{initial: initial, offsets: offsets, steps: normalize(offsets, steps)}
}

// countsToStarts turns counts into positions. Before the call, offsets[i+1] is the number of
// elements of list i; afterwards it is the position where list i starts. The caller then places the
// elements, and increments offsets[i+1] for each. So in the end offsets[i+1] is the end of list i,
// as in an LTS.
func countsToStarts(offsets []int32) {
	sum := int32(0)
	for i := 1; i < len(offsets); i++ {
		n := offsets[i]
		offsets[i] = sum
		sum += n
	}
}

// normalize sorts the steps of each state, removes duplicates and returns the remaining steps. It
// adjusts offsets: before and after the call, the steps of state s are
// steps[offsets[s]:offsets[s+1]].
func normalize(offsets []int32, steps []Step) []Step {
	out, begin := int32(0), int32(0)
	for s := range len(offsets) - 1 {
		end := offsets[s+1]
		own := steps[begin:end]
		sortSteps(own)
		own = slices.Compact(own)
		if out == begin {
			out += int32(len(own))
		} else {
			out += int32(copy(steps[out:], own))
		}
		begin = end
		offsets[s+1] = out
	}
	return steps[:out:out]
}

// insertionLimit is the length up to which sorting by insertion is the fastest.
const insertionLimit = 12

// sortSteps sorts by label, then by target. Most lists have only a few steps.
func sortSteps(steps []Step) {
	if len(steps) > insertionLimit {
		slices.SortFunc(steps, compareSteps)
		return
	}
	for i := 1; i < len(steps); i++ {
		step := steps[i]
		key, j := step.pack(), i
		for j > 0 && steps[j-1].pack() > key {
			steps[j] = steps[j-1]
			j--
		}
		steps[j] = step
	}
}

// pack returns a number that orders steps by label, then by target. Neither may be negative.
func (s Step) pack() uint64 { return uint64(uint32(s.Label))<<32 | uint64(uint32(s.To)) }

func compareSteps(a, b Step) int {
	switch x, y := a.pack(), b.pack(); {
	case x < y:
		return -1
	case x > y:
		return 1
	}
	return 0
}

// Union returns a system that consists of a and b side by side. The states of a keep their numbers,
// and state s of b becomes s+shift. The initial state is that of a. The labels of both systems must
// be of one alphabet.
func Union(a, b *LTS) (u *LTS, shift State) {
	n, m := a.States(), a.Transitions()
	if n+b.States() > math.MaxInt32 || m+b.Transitions() > math.MaxInt32 {
		panic("lts: the union of two systems is too large for numbers of 32 bits")
	}
	shift = State(n)
	u = &LTS{
		initial: a.initial,
		offsets: make([]int32, n+b.States()+1),
		steps:   make([]Step, m+b.Transitions()),
	}
	copy(u.offsets, a.offsets)
	for s, end := range b.offsets {
		u.offsets[n+s] = end + int32(m)
	}
	copy(u.steps, a.steps)
	// The steps of a state stay sorted, since all targets are shifted by the same number.
	for i, step := range b.steps {
		u.steps[m+i] = Step{step.Label, step.To + shift}
	}
	return u, shift
}
