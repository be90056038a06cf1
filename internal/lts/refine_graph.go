package lts

// newRefiner returns a refiner for a system or, if component is not nil, for the components of its
// internal transitions (see tauComponents). In the latter case tau is internal, and internal
// transitions inside a component are left out. If divergent is not nil, each divergent component
// gets a transition to itself, with a label that no action has.
//
// The refiner starts with the partition that sketches find in the given number of rounds. It gives
// the states new numbers, so that the states of a block have successive numbers. The second result
// maps states of the system to those of the refiner.
func newRefiner(l *LTS, component []int32, count int32, divergent []bool, sketchRounds int) (*refiner, []int32) {
	g := &graph{l: l, component: component, divergent: divergent}
	number, sizes := g.sketch(count, sketchRounds).group()
	if component != nil {
		// This overwrites component, which is no longer needed.
		for s, c := range component {
			component[s] = number[c]
		}
		if divergent != nil {
			g.divergent = make([]bool, count)
			for c, d := range divergent {
				g.divergent[number[c]] = d
			}
		}
		number = component
	}
	g.component, g.tauIsInternal = number, component != nil
	r := &refiner{
		outOffsets: make([]int32, count+1), inOffsets: make([]int32, count+1),
		elements: make([]int32, count), states: make([]node, count), divergent: g.divergent,
	}
	r.firstBlocks(sizes)
	r.addTransitions(g)
	r.firstBundles(int(l.maxLabel()) + 2)
	for b := range Block(len(r.blocks)) {
		r.bottomsFirst(b)
	}
	return r, number
}

// firstBlocks creates blocks of the given sizes, all in one constellation.
func (r *refiner) firstBlocks(sizes []int32) {
	count := int32(len(r.states))
	// There are at most as many blocks as states. If there are fewer, the rest of this memory is
	// never touched.
	r.blocks = make([]blockRecord, 0, count)
	start := int32(0)
	for _, n := range sizes {
		b := Block(len(r.blocks))
		for s := start; s < start+n; s++ {
			r.elements[s] = s
			r.states[s] = node{position: s, block: b}
		}
		r.blocks = append(r.blocks, blockRecord{start: start, bottomEnd: start, end: start + n, bundles: -1, waiting: -1, internal: -1})
		start += n
	}
	r.constellations = append(make([]constellation, 0, cap(r.blocks)), constellation{end: count, compound: true})
	r.compound = []int32{0}
}

// addTransitions numbers the transitions. Until firstBundles runs, their field bundle holds the
// label.
func (r *refiner) addTransitions(g *graph) {
	m := int32(0)
	g.each(func(from int32, _ Label, to int32) {
		r.outOffsets[from+1]++
		r.inOffsets[to+1]++
		m++
	})
	countsToStarts(r.outOffsets)
	countsToStarts(r.inOffsets)
	r.out, r.order, r.transitions = make([]int32, m), make([]int32, m), make([]transition, m)
	if g.tauIsInternal {
		r.target = make([]int32, m)
	}
	g.each(func(from int32, label Label, to int32) {
		t := r.inOffsets[to+1]
		r.inOffsets[to+1]++
		r.transitions[t] = transition{source: from, bundle: label, group: -1}
		k := r.outOffsets[from+1]
		r.outOffsets[from+1]++
		r.out[k] = t
		if g.tauIsInternal {
			r.target[k] = to
			if label == Tau && r.states[from].block == r.states[to].block {
				r.states[from].inert++
			}
		}
	})
}

// firstBundles divides the transitions of each block by label, and those of each state into groups
// of siblings, which at this point are those with the same label.
func (r *refiner) firstBundles(labels int) {
	r.bundles = make([]bundle, 0, len(r.blocks)+len(r.blocks)/4+64)
	// seen[label] is what is known of a label in the current block.
	type perLabel struct {
		block, bundle int32 // block+1, so that zero is none
		state, first  int32 // state+1, and its first transition with the label
	}
	seen := make([]perLabel, labels)
	at := int32(0)
	for b := range r.blocks {
		blk := &r.blocks[b]
		if blk.size() == 1 {
			for _, t := range r.out[r.outOffsets[blk.start]:r.outOffsets[blk.end]] {
				r.transitions[t].bundle = -1
			}
			continue
		}
		// The states of a block have successive numbers, so their transitions are adjacent in out.
		own := r.out[r.outOffsets[blk.start]:r.outOffsets[blk.end]]
		firstBundle := len(r.bundles)
		for _, t := range own {
			label := r.transitions[t].bundle
			if x := &seen[label]; x.block != int32(b)+1 {
				x.block, x.bundle = int32(b)+1, int32(len(r.bundles))
				r.bundles = append(r.bundles, bundle{next: -1, prev: -1, partner: -1, fresh: -1})
				r.link(x.bundle, int32(b))
				if r.target != nil && label == Tau {
					blk.internal = x.bundle
				}
			}
			r.bundles[seen[label].bundle].end++
		}
		for i := firstBundle; i < len(r.bundles); i++ {
			n := r.bundles[i].end
			r.bundles[i].start, r.bundles[i].mark, r.bundles[i].end = at, at, at
			at += n
		}
		for s := blk.start; s < blk.end; s++ {
			for _, t := range r.out[r.outOffsets[s]:r.outOffsets[s+1]] {
				tr := &r.transitions[t]
				x := &seen[tr.bundle]
				if x.state != s+1 {
					x.state, x.first = s+1, t
				} else {
					r.siblings.join(&r.transitions[x.first], tr)
				}
				tr.bundle, tr.slot = x.bundle, r.bundles[x.bundle].end
				r.order[tr.slot] = t
				r.bundles[x.bundle].end++
			}
		}
	}
}

// bottomsFirst puts the bottom states of a block before the others.
func (r *refiner) bottomsFirst(b Block) {
	blk := &r.blocks[b]
	for i := blk.start; i < blk.end; i++ {
		if r.states[r.elements[i]].inert == 0 {
			r.swapStates(i, blk.bottomEnd)
			blk.bottomEnd++
		}
	}
}

// graph enumerates the transitions that a refiner works on, and its states.
type graph struct {
	l             *LTS
	component     []int32 // of each state; nil if each state is its own component
	tauIsInternal bool
	divergent     []bool
}

func (g *graph) each(visit func(from int32, label Label, to int32)) {
	for s := range State(g.l.States()) {
		from := g.component[s]
		for _, step := range g.l.Steps(s) {
			if to := g.component[step.To]; step.Label != Tau || from != to || !g.tauIsInternal {
				visit(from, step.Label, to)
			}
		}
	}
	label := g.l.maxLabel() + 1
	for c, d := range g.divergent {
		if d {
			visit(int32(c), label, int32(c))
		}
	}
}
