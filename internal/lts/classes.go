package lts

// Classes computes the classes of Strong, DivergencePreservingBranching, Branching or Weak
// bisimilarity. It panics for other equivalences, which are not decided by classes of states; use
// Compare for those.
//
// For Strong, DivergencePreservingBranching and Branching, it takes time O(m log n) and memory O(m
// + n) for n states and m transitions, about 50 bytes for a transition. For Weak, see
// weakPartition.
func Classes(l *LTS, e Equivalence) *Partition {
	switch e {
	case Strong:
		return strongPartition(l, sketchRounds)
	case DivergencePreservingBranching:
		return branchingPartition(l, true, sketchRounds)
	case Branching:
		return branchingPartition(l, false, sketchRounds)
	case Weak:
		return weakPartition(l)
	}
	panic("lts: no classes of " + e.String())
}

// BranchingPartition computes the classes of divergence-blind branching bisimilarity.
func BranchingPartition(l *LTS) *Partition { return Classes(l, Branching) }

// BranchingBisimilar reports whether the initial states of two systems, whose
// labels must be of one alphabet, are branching bisimilar.
func BranchingBisimilar(a, b *LTS) bool {
	u, shift := Union(a, b)
	return BranchingPartition(u).Same(a.initial, b.initial+shift)
}

// strongPartition computes the classes of strong bisimilarity. sketchRounds affects only the time
// that this takes, not the classes (see sketches).
func strongPartition(l *LTS, sketchRounds int) *Partition {
	r, number := newRefiner(l.withDenseLabels(), nil, int32(l.States()), nil, sketchRounds)
	r.run()
	return r.partition(l, number, false)
}

// branchingPartition computes the classes of branching bisimilarity. sketchRounds affects only the
// time that this takes, not the classes (see sketches).
//
// If divergence is set, each component that has a cycle of internal steps gets a transition to
// itself, with a label that no action has. Then equivalent states agree on whether they can take
// internal steps forever inside their class.
func branchingPartition(l *LTS, divergence bool, sketchRounds int) *Partition {
	component, count := l.tauComponents()
	var divergent []bool
	if divergence {
		divergent = l.divergent(component, count)
	}
	r, number := newRefiner(l.withDenseLabels(), component, count, divergent, sketchRounds)
	r.run()
	return r.partition(l, number, true)
}

// partition returns the blocks of the refiner as a partition of l. number maps the states of l to
// those of the refiner.
func (r *refiner) partition(l *LTS, number []int32, internalIsInert bool) *Partition {
	block, speaks := make([]Block, len(number)), make([]bool, len(number))
	for s, c := range number {
		block[s] = r.states[c].block
		// The first state of a block in elements is a bottom state, so it can speak for the block
		// (see Partition.speaks).
		speaks[s] = r.elements[r.blocks[block[s]].start] == c
	}
	p := newPartition(l, block, len(r.blocks), internalIsInert, speaks)
	if r.divergent != nil {
		// If a block diverges, all its bottom states do.
		p.diverges = make([]bool, p.blocks)
		for s, c := range number {
			if speaks[s] && r.divergent[c] {
				p.diverges[p.block[s]] = true
			}
		}
	}
	return p
}

// Quotient returns the system whose states are the classes of a partition of l, and whose steps are
// what the classes can do. Its initial state is the class of the initial state of l. It is
// equivalent to l. It includes classes that the initial state does not reach; Minimize leaves them
// out.
func Quotient(l *LTS, p *Partition) *LTS {
	p.once.Do(p.computeSignatures)
	initial := p.block[l.initial]
	if p.diverges == nil {
		// The new LTS and the partition are immutable, so they can share the arrays.
		return &LTS{initial: initial, offsets: p.quotient.offsets, steps: p.quotient.steps}
	}
	return Assemble(p.blocks, initial, func(yield func(State, Label, State)) {
		for b := range Block(p.blocks) {
			for _, o := range p.Signature(b) {
				yield(b, o.Label, o.To)
			}
			if p.Diverges(b) {
				yield(b, Tau, b)
			}
		}
	})
}

// Minimize returns the smallest system that is equivalent to l. For each state of l, it also
// returns the equivalent state of the smallest system, or -1 if no path leads to the state from the
// initial one. The smallest system has its states in breadth-first order from the initial state,
// which is 0.
//
// For Strong, DivergencePreservingBranching and Branching, the smallest system is unique up to the
// numbers of its states. For Weak, it has as few states as possible, but may have transitions that
// are not needed. Minimize panics for equivalences that Classes does not accept.
func Minimize(l *LTS, e Equivalence) (minimal *LTS, of []State) {
	reached, to := reachablePart(l)
	p := Classes(reached, e)
	// Every state of the quotient can be reached. Here the states only get their final numbers.
	minimal, order := reachablePart(Quotient(reached, p))
	of = make([]State, l.States())
	for s, r := range to {
		of[s] = -1
		if r >= 0 {
			of[s] = order[p.Block(r)]
		}
	}
	return minimal, of
}

// reachablePart returns the part of l that the initial state reaches, with its states in
// breadth-first order. number has the new number of each state of l, or -1 for a state outside the
// part.
func reachablePart(l *LTS) (part *LTS, number []State) {
	number = make([]State, l.States())
	for s := range number {
		number[s] = -1
	}
	number[l.initial] = 0
	found := []State{l.initial}
	transitions := 0
	for i := 0; i < len(found); i++ {
		for _, step := range l.Steps(found[i]) {
			transitions++
			if number[step.To] < 0 {
				number[step.To] = State(len(found))
				found = append(found, step.To)
			}
		}
	}
	offsets, steps := make([]int32, 1, len(found)+1), make([]Step, 0, transitions)
	for _, s := range found {
		for _, step := range l.Steps(s) {
			steps = append(steps, Step{step.Label, number[step.To]})
		}
		offsets = append(offsets, int32(len(steps)))
	}
	return &LTS{offsets: offsets, steps: normalize(offsets, steps)}, number
}
