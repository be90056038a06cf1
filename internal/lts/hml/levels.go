package hml

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/lts"
)

// An item of a signature is an observation in one 64-bit number: the label, the block before the
// step, and the block behind it. In sorted order, the items with the same label are adjacent. The
// block before is 0 if it does not matter.
const (
	blockBits = 22
	labelBits = 64 - 2*blockBits
	blockMask = 1<<blockBits - 1
)

func pack(label lts.Label, from, to int32) uint64 {
	return uint64(label)<<(2*blockBits) | uint64(from)<<blockBits | uint64(to)
}

func unpack(item uint64) (label lts.Label, from, to int32) {
	return lts.Label(item >> (2 * blockBits)), int32(item >> blockBits & blockMask), int32(item & blockMask)
}

// part is a node of the tree of splits. It is a block of the partition of its level. Its parent is
// a block of an earlier level that was split into this block and others. If two parts have the same
// parent, some formula whose depth is their level tells their states apart, and no formula of less
// depth does.
type part struct {
	parent, jump int32 // jump is an ancestor far away, for searching in log time
	depth        int32 // number of ancestors
	level        int32
	state        lts.State // a member
	signature    []uint64  // in terms of the blocks of the previous level
}

// epoch says which part of the tree a block is from the given level on, until the next epoch of the
// block. The part changes when the block is split, because the biggest new part keeps the number of
// the block.
type epoch struct{ level, part int32 }

// levels begins with a partition of one block, and refines it level by level: the partition of
// level k+1 tells states apart by what they can do in terms of level k alone. The biggest part of a
// split block keeps the number of the block. Only states whose signature mentions a block with a
// new number are examined again. Therefore all levels together cost about as much as a plain
// refinement.
type levels struct {
	g *graph
	// inherit: a state can do what its internal successors can do (branching).
	inherit bool
	preds   [][]lts.State // preds[s] has the states with a step to s, without duplicates
	silent  [][]lts.State // silent[s] has the states with an internal step to s

	block     []int32 // of each state
	members   [][]lts.State
	position  []int32 // index of each state in members of its block
	signature [][]uint64
	lookedAt  []int32 // of each state: the last level at which it was in the argument looked of the function unchanged
	parts     []part
	history   [][]epoch // of each block
	items     int       // number of observations in the signatures of all parts
	limit     int
}

func newLevels(g *graph, inherit bool, lim Limits) *levels {
	n := g.l.States()
	v := &levels{
		g: g, inherit: inherit, limit: lim.Items,
		preds:     make([][]lts.State, n),
		silent:    make([][]lts.State, n),
		block:     make([]int32, n),
		members:   [][]lts.State{make([]lts.State, n)},
		position:  make([]int32, n),
		signature: make([][]uint64, n),
		lookedAt:  make([]int32, n),
		parts:     []part{{parent: -1}},
		history:   [][]epoch{{{0, 0}}},
	}
	for s := range lts.State(n) {
		v.members[0][s], v.position[s] = s, s
		for _, step := range g.l.Steps(s) {
			if p := v.preds[step.To]; len(p) == 0 || p[len(p)-1] != s {
				v.preds[step.To] = append(p, s)
			}
			if step.Label == lts.Tau {
				v.silent[step.To] = append(v.silent[step.To], s)
			}
		}
	}
	return v
}

// run refines until two states are in different blocks, or until nothing changes.
func (v *levels) run(s, t lts.State) error {
	dirty := make([]lts.State, len(v.block))
	for i := range dirty {
		dirty[i] = lts.State(i)
	}
	for level := int32(1); len(dirty) > 0 && v.block[s] == v.block[t]; level++ {
		moved, err := v.refine(level, dirty)
		if err != nil {
			return err
		}
		dirty = v.affected(moved)
	}
	return nil
}

// refine computes the next level, and returns the states whose block has a new number. dirty has
// the states whose signatures may have changed.
func (v *levels) refine(level int32, dirty []lts.State) ([]lts.State, error) {
	fresh := 0
	for _, s := range dirty { // in ascending order, so inherited signatures are computed first
		v.signature[s] = v.compute(s)
		if fresh += len(v.signature[s]); fresh > v.limit {
			return nil, fmt.Errorf("%w: their signatures have more than %d observations", ErrTooLarge, v.limit)
		}
	}
	slices.SortFunc(dirty, func(a, b lts.State) int {
		return cmp.Or(cmp.Compare(v.block[a], v.block[b]), slices.Compare(v.signature[a], v.signature[b]), cmp.Compare(a, b))
	})
	var moved []lts.State
	for len(dirty) > 0 {
		b, n := v.block[dirty[0]], 1
		for n < len(dirty) && v.block[dirty[n]] == b {
			n++
		}
		moved = append(moved, v.split(level, b, dirty[:n])...)
		dirty = dirty[n:]
	}
	if v.items > v.limit {
		return nil, fmt.Errorf("%w: their signatures have more than %d observations", ErrTooLarge, v.limit)
	}
	return moved, nil
}

// compute returns the signature of a state in terms of the current blocks.
func (v *levels) compute(s lts.State) []uint64 {
	var sig []uint64
	from := int32(0)
	if v.inherit {
		from = v.block[s]
		sig = append(sig, pack(lts.Tau, from, from))
	}
	for _, step := range v.g.l.Steps(s) {
		sig = append(sig, pack(step.Label, from, v.block[step.To]))
		if v.inherit && step.Label == lts.Tau {
			sig = append(sig, v.signature[step.To]...)
		}
	}
	slices.Sort(sig)
	return slices.Clip(slices.Compact(sig))
}

// split splits a block. looked holds the members whose signatures were computed again, sorted by
// signature. The other members still have the signature that all members had before.
func (v *levels) split(level, b int32, looked []lts.State) []lts.State {
	var groups [][]lts.State
	for left := looked; len(left) > 0; {
		n := 1
		for n < len(left) && slices.Equal(v.signature[left[n]], v.signature[left[0]]) {
			v.signature[left[n]] = v.signature[left[0]] // one copy is enough
			n++
		}
		groups = append(groups, left[:n:n])
		left = left[n:]
	}
	if len(looked) < len(v.members[b]) {
		old := v.signature[v.unchanged(level, b, looked)]
		groups = slices.DeleteFunc(groups, func(g []lts.State) bool { return slices.Equal(v.signature[g[0]], old) })
		if len(groups) == 0 {
			return nil
		}
		groups = append(groups, v.others(b, groups))
	}
	if len(groups) == 1 {
		return nil
	}
	biggest := 0
	for i := range groups {
		if len(groups[i]) > len(groups[biggest]) {
			biggest = i
		}
	}
	return v.splitBlock(level, b, groups, biggest)
}

// unchanged returns a member of block b that is not in looked, so its signature was not computed
// again. There must be such a member.
func (v *levels) unchanged(level, b int32, looked []lts.State) lts.State {
	for _, s := range looked {
		v.lookedAt[s] = level
	}
	at := slices.IndexFunc(v.members[b], func(s lts.State) bool { return v.lookedAt[s] != level })
	return v.members[b][at]
}

// others moves the groups to the end of the members of a block, and returns the remaining members.
func (v *levels) others(b int32, groups [][]lts.State) []lts.State {
	m := v.members[b]
	end := len(m)
	for _, g := range groups {
		for _, s := range g {
			end--
			at, last := v.position[s], m[end]
			m[at], m[end] = last, s
			v.position[last], v.position[s] = at, int32(end)
		}
	}
	return m[:end:end]
}

// splitBlock turns the groups of a block into blocks and parts. The biggest group keeps the number
// of the block.
func (v *levels) splitBlock(level, b int32, groups [][]lts.State, biggest int) (moved []lts.State) {
	parent := v.history[b][len(v.history[b])-1].part
	for i, g := range groups {
		number := b
		if i != biggest {
			number = int32(len(v.members))
			v.members = append(v.members, slices.Clone(g))
			v.history = append(v.history, nil)
			for at, s := range g {
				v.block[s], v.position[s] = number, int32(at)
			}
			moved = append(moved, g...)
		}
		v.history[number] = append(v.history[number], epoch{level, v.addPart(parent, level, g[0])})
	}
	if last := len(groups) - 1; biggest == last && len(groups[last]) < len(v.members[b]) && &groups[last][0] == &v.members[b][0] {
		v.members[b] = groups[last] // the function others has left these states in their positions
		return moved
	}
	v.members[b] = slices.Clone(groups[biggest])
	for at, s := range v.members[b] {
		v.position[s] = int32(at)
	}
	return moved
}

// addPart adds a part with the given parent to the tree.
func (v *levels) addPart(parent, level int32, member lts.State) int32 {
	up := &v.parts[parent]
	jump := parent
	// If the jump of the parent and the next jump from there have the same length, the new jump
	// covers both. Otherwise it goes to the parent only.
	if a, b := &v.parts[up.jump], up; b.depth-a.depth == a.depth-v.parts[a.jump].depth {
		jump = a.jump
	}
	v.parts = append(v.parts, part{
		parent: parent, jump: jump, depth: up.depth + 1, level: level, state: member,
		signature: v.signature[member],
	})
	v.items += len(v.signature[member])
	return int32(len(v.parts) - 1)
}

// affected returns, in ascending order, the states whose signature mentions one of
// the moved states.
func (v *levels) affected(moved []lts.State) []lts.State {
	marked := make(map[lts.State]bool, 2*len(moved))
	var out []lts.State
	mark := func(s lts.State) {
		if !marked[s] {
			marked[s] = true
			out = append(out, s)
		}
	}
	for _, s := range moved {
		if v.inherit {
			mark(s)
		}
		for _, p := range v.preds[s] {
			mark(p)
		}
	}
	for i := 0; v.inherit && i < len(out); i++ {
		for _, p := range v.silent[out[i]] {
			mark(p)
		}
	}
	slices.Sort(out)
	return out
}

// partAt returns the part that a block was at a level.
func (v *levels) partAt(b, level int32) int32 {
	h := v.history[b]
	i, found := slices.BinarySearchFunc(h, level, func(e epoch, l int32) int { return cmp.Compare(e.level, l) })
	if !found {
		i--
	}
	return h[i].part
}

// lift goes up from two parts, neither of which contains the other, to the two ancestors that have
// the same parent. A part can be its own ancestor here.
func (v *levels) lift(x, y int32) (int32, int32) {
	p := v.parts
	for p[x].depth > p[y].depth {
		x = v.climb(x, p[y].depth)
	}
	for p[y].depth > p[x].depth {
		y = v.climb(y, p[x].depth)
	}
	for p[x].parent != p[y].parent {
		if p[x].jump != p[y].jump {
			x, y = p[x].jump, p[y].jump
		} else {
			x, y = p[x].parent, p[y].parent
		}
	}
	return x, y
}

// climb goes up from a part, by its jump if this does not pass the given depth, and else to the
// parent.
func (v *levels) climb(x, depth int32) int32 {
	if j := v.parts[x].jump; v.parts[j].depth >= depth {
		return j
	}
	return v.parts[x].parent
}

// splitLevel is the least depth of a formula that tells two parts apart; it is 0 if they are the
// same.
func (v *levels) splitLevel(x, y int32) int32 {
	if x == y {
		return 0
	}
	x, _ = v.lift(x, y)
	return v.parts[x].level
}
