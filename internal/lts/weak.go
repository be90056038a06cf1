package lts

import "slices"

// weakPartition computes the classes of weak bisimilarity of all states. Weak bisimilarity is
// strong bisimilarity on weak steps. A weak step by a visible action a is a with any number of
// internal steps before and after it. A weak internal step is any number of internal steps,
// including zero.
//
// The signature of a block has only what its members can do by single steps: it contains (a, B) if
// some member, after internal steps among branching bisimilar states, has a step by a into B. It
// leaves out internal steps inside the block. Such a signature is not saturated: the weak steps of
// a block are combinations of these steps, and different signatures may give the same weak steps.
// Unlike saturated signatures, these stay linear in the system, and the quotient is weakly
// bisimilar either way.
//
// The saturated relation may be quadratic in the system and is never built. Memory is linear. The
// time is that of a branching partition, plus the time of the refinement (see weakRefiner).
func weakPartition(l *LTS) *Partition {
	branching := Classes(l, Branching)
	r := newWeakRefiner(Quotient(l, branching))
	r.run(-1, -1, 0)
	block := make([]Block, l.States())
	for s := range block {
		block[s] = r.block[branching.Block(State(s))]
	}
	return newPartition(l, block, len(r.first), true, branching.speaks)
}

// weakRefiner refines a partition of a system without tau cycles until it is stable under weak
// steps, after Paige and Tarjan (Three Partition Refinement Algorithms, SIAM J. Comput. 16, 1987).
// Blocks are grouped into constellations, and the partition is stable under every constellation: if
// some state of a block has a weak step by a label into the constellation, all states of the block
// have one by this label. To resolve a constellation of several blocks, the refiner takes out a
// block B of at most half its size. A search backwards from B finds the states that have a weak
// step into B. A search forwards from each of these states finds out whether the state also has a
// weak step into the rest of the constellation. Counters could answer this too, but they would need
// the memory of the saturated relation.
//
// A state is in B at most log n times. Each time, the search visits the weak predecessors of B for
// each label and, in the worst case, the weak successors of these predecessors. With L labels, this
// costs O(L m log n) for each state at the very worst. If there are about as many weak steps as
// steps, it is O(m log n) in all. This is the usual case, since branching bisimilarity leaves only
// short chains of internal steps. The bad case is a chain of n internal steps, each of which rules
// out another action. It takes time quadratic in n, but not memory.
type weakRefiner struct {
	l *LTS

	block []Block
	// elements holds all states block by block: block b is
	// elements[first[b]:first[b]+size[b]], and position is the inverse.
	elements, position []int32
	first, size        []int32
	constellation      []int32   // of each block
	blocks             [][]Block // of each constellation
	compound           []int32   // constellations with more than one block

	marked  []int32 // of each block: how many of its states the function divide has moved to its front
	touched []Block

	// active counts the states that are not alone in their block: only these can still be told
	// apart. narrowed is the value that active had when narrow last ran. Searches visit only
	// sources and targets. Sources are the states that active states reach by internal steps;
	// targets are the sources and their weak successors.
	active, narrowed int32
	sources, targets []bool

	// work counts the steps that were examined.
	work int64

	inClosure, leads, leadsBy memo
	closure, steppers         []State
	into                      []uint64
	deep, deepBy              []frame
}

// frame is a state on the stack of a depth-first search, with the steps not yet tried.
type frame struct {
	state State
	rest  []Step
}

// memo is a set of states with an answer for each, emptied in constant time.
type memo struct {
	round int32
	when  []int32
	yes   []bool
}

func newMemo(n int) memo { return memo{when: make([]int32, n), yes: make([]bool, n)} }

func (m *memo) clear()                { m.round++ }
func (m *memo) has(s State) bool      { return m.when[s] == m.round }
func (m *memo) put(s State, yes bool) { m.when[s], m.yes[s] = m.round, yes }
func (m *memo) addNew(s State) (b bool) {
	if m.when[s] == m.round {
		return false
	}
	m.when[s] = m.round
	return true
}

func newWeakRefiner(l *LTS) *weakRefiner {
	n := l.States()
	r := &weakRefiner{
		l: l, block: make([]Block, n),
		elements: make([]int32, n), position: make([]int32, n),
		first: []int32{0}, size: []int32{int32(n)}, constellation: []int32{0}, blocks: [][]Block{{0}}, marked: []int32{0},
		active: int32(n), narrowed: int32(n), sources: make([]bool, n), targets: make([]bool, n),
		inClosure: newMemo(n), leads: newMemo(n), leadsBy: newMemo(n),
	}
	for s := range int32(n) {
		r.elements[s], r.position[s] = s, s
		r.sources[s], r.targets[s] = true, true
	}
	return r
}

// run refines until the partition is stable or, if a and b are not negative, until the states a and
// b are in different blocks. It returns false if it stopped earlier, because it had examined more
// than limit steps. If limit is 0, there is no limit.
func (r *weakRefiner) run(a, b State, limit int64) bool {
	done := func() bool {
		return a >= 0 && r.block[a] != r.block[b] || r.active == 0
	}
	r.refine(slices.Clone(r.elements), -1)
	for len(r.compound) > 0 && !done() {
		if limit > 0 && r.work > limit {
			return false
		}
		c := r.compound[len(r.compound)-1]
		all := r.blocks[c]
		last := len(all) - 1
		if r.size[all[last]] > r.size[all[last-1]] {
			all[last], all[last-1] = all[last-1], all[last]
		}
		small := all[last]
		r.blocks[c] = all[:last]
		if last == 1 {
			r.compound = r.compound[:len(r.compound)-1]
		}
		r.constellation[small] = int32(len(r.blocks))
		r.blocks = append(r.blocks, []Block{small})
		if r.active <= r.narrowed/2 {
			r.narrow()
		}
		r.refine(slices.Clone(r.elements[r.first[small]:r.first[small]+r.size[small]]), c)
	}
	return true
}

// narrow computes the sources and targets anew. It takes linear time and runs when the number of
// active states has halved.
func (r *weakRefiner) narrow() {
	r.narrowed = r.active
	clear(r.sources)
	clear(r.targets)
	var todo []State
	add := func(s State, in []bool) {
		if !in[s] {
			in[s] = true
			todo = append(todo, s)
		}
	}
	for s, b := range r.block {
		if r.size[b] > 1 {
			add(State(s), r.sources)
		}
	}
	for len(todo) > 0 {
		s := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, step := range r.l.tauSteps(s) {
			add(step.To, r.sources)
		}
	}
	for s, source := range r.sources {
		if source {
			add(State(s), r.targets)
			for _, step := range r.l.Steps(State(s)) {
				add(step.To, r.targets)
			}
		}
	}
	for len(todo) > 0 {
		s := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, step := range r.l.tauSteps(s) {
			add(step.To, r.targets)
		}
	}
}

// refine makes the partition stable under the states of splitter and under the constellation rest,
// from which these states were taken. The partition must already be stable under both together. A
// negative rest says that no states are left there.
func (r *weakRefiner) refine(splitter []State, rest int32) {
	r.leads.clear()
	closure := r.closeBackwards(r.closure[:0], splitter, r.targets)
	r.closure = closure
	into := r.into[:0]
	for _, s := range closure {
		for _, step := range r.l.Incoming(s) {
			if step.Label != Tau && r.sources[step.To] {
				into = append(into, step.pack())
			}
		}
		r.work += int64(len(r.l.Incoming(s)))
	}
	slices.Sort(into)
	r.into = into
	// split overwrites the elements of closure.
	r.split(closure, rest, func(s State) bool { return r.reaches(s, rest) })
	for len(into) > 0 {
		label := unpack(into[0]).Label
		r.steppers = r.steppers[:0]
		for len(into) > 0 && unpack(into[0]).Label == label {
			r.steppers = append(r.steppers, State(unpack(into[0]).To))
			into = into[1:]
		}
		r.closure = r.closeBackwards(r.closure[:0], r.steppers, r.sources)
		r.leadsBy.clear()
		r.split(r.closure, rest, func(s State) bool { return r.reachesBy(s, label, rest) })
	}
}

// closeBackwards appends to out the given states and all states that reach them by internal steps.
// It considers only states s for which in[s] is true.
func (r *weakRefiner) closeBackwards(out, states []State, in []bool) []State {
	r.inClosure.clear()
	for _, s := range states {
		if in[s] && r.inClosure.addNew(s) {
			out = append(out, s)
		}
	}
	for i := 0; i < len(out); i++ {
		for _, step := range r.l.Incoming(out[i]) {
			r.work++
			if step.Label != Tau {
				break
			}
			if in[step.To] && r.inClosure.addNew(step.To) {
				out = append(out, step.To)
			}
		}
	}
	return out
}

// split divides each block into the given states and the others. If rest is not negative, split
// then divides the given states too: into those that also have a way to the constellation rest, as
// alsoRest reports, and the others.
func (r *weakRefiner) split(states []State, rest int32, alsoRest func(State) bool) {
	r.divide(states)
	if rest < 0 {
		return
	}
	both := states[:0]
	for _, s := range states {
		// A block of one state cannot be divided, so its state needs no search.
		if r.size[r.block[s]] > 1 && alsoRest(s) {
			both = append(both, s)
		}
	}
	r.divide(both)
}

// divide moves the given states of each block to a new block, unless they are the whole block.
func (r *weakRefiner) divide(states []State) {
	for _, s := range states {
		b := r.block[s]
		if r.size[b] == 1 {
			continue
		}
		if r.marked[b] == 0 {
			r.touched = append(r.touched, b)
		}
		at, to := r.position[s], r.first[b]+r.marked[b]
		other := r.elements[to]
		r.elements[at], r.position[other] = other, at
		r.elements[to], r.position[s] = s, to
		r.marked[b]++
	}
	for _, b := range r.touched {
		n := r.marked[b]
		r.marked[b] = 0
		if n == r.size[b] {
			continue
		}
		fresh := Block(len(r.first))
		r.first, r.size, r.marked = append(r.first, r.first[b]), append(r.size, n), append(r.marked, 0)
		for _, s := range r.elements[r.first[b] : r.first[b]+n] {
			r.block[s] = fresh
		}
		r.first[b] += n
		r.size[b] -= n
		for _, size := range []int32{n, r.size[b]} {
			if size == 1 {
				r.active--
			}
		}
		c := r.constellation[b]
		r.constellation = append(r.constellation, c)
		r.blocks[c] = append(r.blocks[c], fresh)
		if len(r.blocks[c]) == 2 {
			r.compound = append(r.compound, c)
		}
	}
	r.touched = r.touched[:0]
}

// reaches reports whether a state reaches a constellation by any number of internal steps,
// including zero.
func (r *weakRefiner) reaches(s State, rest int32) bool {
	return r.search(&r.deep, &r.leads, s, func(x State) bool { return r.constellation[r.block[x]] == rest })
}

// reachesBy reports whether a state has a weak step by a visible label into a constellation.
func (r *weakRefiner) reachesBy(s State, label Label, rest int32) bool {
	return r.search(&r.deepBy, &r.leadsBy, s, func(x State) bool {
		steps := r.l.Steps(x)
		i, _ := slices.BinarySearchFunc(steps, label, func(s Step, l Label) int { return int(s.Label) - int(l) })
		for ; i < len(steps) && steps[i].Label == label; i++ {
			r.work++
			if r.reaches(steps[i].To, rest) {
				return true
			}
		}
		return false
	})
}

// search reports whether internal steps lead from a state to one that is a goal. It remembers the
// answer for every state on the way; the steps have no cycles.
func (r *weakRefiner) search(stack *[]frame, known *memo, from State, goal func(State) bool) bool {
	if known.has(from) {
		return known.yes[from]
	}
	open := (*stack)[:0]
	visit := func(s State) bool {
		open = append(open, frame{s, r.l.tauSteps(s)})
		return goal(s)
	}
	found := visit(from)
	for !found && len(open) > 0 {
		top := &open[len(open)-1]
		if len(top.rest) == 0 {
			known.put(top.state, false)
			open = open[:len(open)-1]
			continue
		}
		to := top.rest[0].To
		top.rest = top.rest[1:]
		r.work++
		if known.has(to) {
			found = known.yes[to]
		} else {
			found = visit(to)
		}
	}
	for _, f := range open {
		known.put(f.state, true)
	}
	*stack = open[:0]
	return found
}
