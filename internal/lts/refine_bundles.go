package lts

// bundle holds transitions of one block, with one label, into one constellation: order[start:end].
// The transitions before mark are marked. If the task is dividesByMarked, every bottom state with a
// transition in the bundle has a marked one.
type bundle struct {
	start, mark, end int32
	next, prev       int32 // in the list of its block; -1 at the ends
	// partner is the other half of a bundle that carve has split, as long as the block may still
	// have to be divided by both; -1 if there is none.
	partner int32
	// fresh is the bundle to which transitions of this bundle are being moved, or -1.
	fresh  int32
	task   task
	queued bool // whether it is in refiner.unstable
}

func (b *bundle) empty() bool { return b.start == b.end }

// task says how a bundle in refiner.unstable divides its block.
type task uint8

const (
	nothing task = iota
	// dividesByMarked separates the bottom states with a marked transition from the others.
	dividesByMarked
	// dividesByAll separates the bottom states with a transition in the bundle from the others.
	dividesByAll
	// dividesByBoth does the same as dividesByAll. Then the partner of the bundle divides the part
	// that has a transition in the bundle.
	dividesByBoth
	// dividesByPartner is the second half of dividesByBoth: the division by the partner.
	dividesByPartner
)

// waits reports whether the block must still be divided by the bundle. A bundle with the task
// dividesByPartner does not wait: it has divided the block already, and only its partner must still
// do so.
func (b *bundle) waits() bool { return b.task != nothing && b.task != dividesByPartner }

// enqueue gives a bundle of block x a task.
func (r *refiner) enqueue(id int32, x Block, t task) {
	r.assign(id, x, t)
	if b := &r.bundles[id]; !b.queued {
		b.queued = true
		r.unstable = append(r.unstable, id)
	}
}

// assign changes the task of a bundle of block x, and moves the bundle to the list for this task.
func (r *refiner) assign(id int32, x Block, t task) {
	before, after := r.bundles[id], bundle{task: t}
	if before.waits() == after.waits() {
		r.bundles[id].task = t
		return
	}
	r.unlink(id, x)
	r.bundles[id].task = t
	r.link(id, x)
}

// splitOff creates an empty bundle directly behind the given one. moveTransition then moves
// transitions from the given bundle to the new one.
func (r *refiner) splitOff(from int32) {
	end := r.bundles[from].end
	b := bundle{start: end, mark: end, end: end, next: -1, prev: -1, partner: -1, fresh: -1}
	if n := len(r.freeBundles); n > 0 {
		id := r.freeBundles[n-1]
		r.freeBundles = r.freeBundles[:n-1]
		r.bundles[id] = b
		r.bundles[from].fresh = id
		return
	}
	r.bundles[from].fresh = int32(len(r.bundles))
	r.bundles = append(r.bundles, b)
}

// moveTransition moves a transition from its bundle to the one that was split off. A marked
// transition stays marked.
func (r *refiner) moveTransition(t, from int32) {
	b := &r.bundles[from]
	to := &r.bundles[b.fresh]
	at := r.transitions[t].slot
	marked := at < b.mark
	if marked {
		b.mark--
		r.swapTransitions(at, b.mark)
		at = b.mark
	}
	b.end--
	r.swapTransitions(at, b.end)
	to.start--
	if !marked {
		to.mark--
		r.swapTransitions(to.start, to.mark)
	}
	r.transitions[t].bundle = b.fresh
}

// retire removes a transition from its bundle, for good.
func (r *refiner) retire(t int32) {
	tr := &r.transitions[t]
	b := &r.bundles[tr.bundle]
	tr.bundle = -1
	at := tr.slot
	if at < b.mark {
		b.mark--
		r.swapTransitions(at, b.mark)
		at = b.mark
	}
	b.end--
	r.swapTransitions(at, b.end)
}

// retireBlock retires the transitions and the bundles that a block of one state still has.
func (r *refiner) retireBlock(x Block) {
	blk := &r.blocks[x]
	s := r.elements[blk.start]
	for _, t := range r.out[r.outOffsets[s]:r.outOffsets[s+1]] {
		r.transitions[t].bundle = -1
	}
	for _, head := range [...]int32{blk.bundles, blk.waiting} {
		for id := head; id >= 0; id = r.bundles[id].next {
			b := &r.bundles[id]
			b.end, b.mark = b.start, b.start
			if !b.queued {
				r.freeBundles = append(r.freeBundles, id)
			}
		}
	}
	blk.bundles, blk.waiting, blk.internal = -1, -1, -1
}

func (r *refiner) swapTransitions(i, j int32) {
	if i == j {
		return
	}
	a, b := r.order[i], r.order[j]
	r.order[i], r.order[j] = b, a
	r.transitions[a].slot, r.transitions[b].slot = j, i
}

// link puts a bundle into the list of its block.
func (r *refiner) link(id int32, x Block) {
	head := r.listOf(id, x)
	r.bundles[id].next, r.bundles[id].prev = *head, -1
	if *head >= 0 {
		r.bundles[*head].prev = id
	}
	*head = id
}

// listOf is the head of the list of block x that a bundle belongs to.
func (r *refiner) listOf(id int32, x Block) *int32 {
	if r.bundles[id].waits() {
		return &r.blocks[x].waiting
	}
	return &r.blocks[x].bundles
}

// unlink removes a bundle from the list of its block.
func (r *refiner) unlink(id int32, x Block) {
	b := &r.bundles[id]
	if b.prev >= 0 {
		r.bundles[b.prev].next = b.next
	} else {
		*r.listOf(id, x) = b.next
	}
	if b.next >= 0 {
		r.bundles[b.next].prev = b.prev
	}
}

// drop removes an empty bundle from its block. If the bundle is queued, drain frees it later, since
// its number must not be reused before.
func (r *refiner) drop(id int32, x Block) {
	r.unlink(id, x)
	b := &r.bundles[id]
	if r.blocks[x].internal == id {
		r.blocks[x].internal = -1
	}
	if b.partner >= 0 {
		r.bundles[b.partner].partner = -1
		b.partner = -1
	}
	if !b.queued {
		r.freeBundles = append(r.freeBundles, id)
	}
}

// siblings counts, for each state, label and constellation, the transitions that the state has by
// the label into the constellation. It serves only to separate states that keep a transition into
// the rest of a constellation from those that have transitions into the carved block only.
type siblings struct {
	// count is the number of transitions of each group. A transition without siblings has no group:
	// its field group is -1.
	count []int32
	// other links the group that transitions are moving from and the group that they are moving to,
	// in both directions; it is -1 for all other groups.
	other []int32
	split []int32 // groups that transitions are moving from
	free  []int32
}

// add creates a group of n transitions.
func (g *siblings) add(n int32) int32 {
	if k := len(g.free); k > 0 {
		id := g.free[k-1]
		g.free = g.free[:k-1]
		g.count[id], g.other[id] = n, -1
		return id
	}
	g.count, g.other = append(g.count, n), append(g.other, -1)
	return int32(len(g.count) - 1)
}

// join puts a transition into the group of another one.
func (g *siblings) join(first, t *transition) {
	if first.group < 0 {
		first.group = g.add(1)
	}
	t.group = first.group
	g.count[t.group]++
}

// moveToCarved moves a transition that leads into the block being carved to the group of such
// transitions.
func (g *siblings) moveToCarved(t *transition) {
	from := t.group
	if from < 0 {
		return
	}
	to := g.other[from]
	if to < 0 {
		to = g.add(0)
		g.other[from], g.other[to] = to, from
		g.split = append(g.split, from)
	}
	g.count[from]--
	g.count[to]++
	t.group = to
}

// keepsRest reports whether the source of a transition into the carved block also has a transition
// by the same label into the rest of the constellation.
func (g *siblings) keepsRest(t *transition) bool {
	to := t.group
	if to < 0 {
		return false
	}
	from := g.other[to]
	return from >= 0 && g.count[from] > 0
}

// reset prepares for the next block to be carved.
func (g *siblings) reset() {
	for _, from := range g.split {
		to := g.other[from]
		g.other[from], g.other[to] = -1, -1
		if g.count[from] == 0 {
			g.free = append(g.free, from)
		}
	}
	g.split = g.split[:0]
}
