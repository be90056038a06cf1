package hml

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/internal/lts"
)

// writer builds formulas for pairs of parts of the tree of splits.
type writer struct {
	*factory
	v     *levels
	e     lts.Equivalence
	truth truths
	lim   Limits
	// positive has, for an ordered pair of siblings in the tree, a formula that begins with an
	// observation that only the first sibling can make. The value is absent if there is no such
	// observation.
	positive map[[2]int32]int32
	// chosen has the formula that is used for an ordered pair of siblings.
	chosen map[[2]int32]int32
}

// absent says that the first sibling can make no observation that the second one cannot make.
const absent int32 = -1

// careful is the number of formulas for which the writer tries up to carefulWays ways, and takes
// the shortest result. For later formulas, it takes the way that looks shortest.
const (
	careful      = 1500
	carefulWays  = 6
	estimateWays = 64
	estimatePool = 128
)

func newWriter(v *levels, e lts.Equivalence, lim Limits) *writer {
	return &writer{
		factory: newFactory(), v: v, e: e, lim: lim,
		truth:    newTruths(v),
		positive: map[[2]int32]int32{}, chosen: map[[2]int32]int32{},
	}
}

// formula returns the formula for two states in different blocks.
func (w *writer) formula(s, t lts.State) (*Formula, error) {
	x, y := w.v.lift(w.v.partAt(w.v.block[s], math.MaxInt32), w.v.partAt(w.v.block[t], math.MaxInt32))
	// A formula has at least as many partial formulas as its depth, which is the level here.
	if err := w.fits(int(w.v.parts[x].level)); err != nil {
		return nil, err
	}
	// Here a negation costs nothing, since it only swaps the two sides. So the writer compares the
	// formulas without it.
	root, err := w.writeFrom(x, y)
	if err != nil {
		return nil, err
	}
	other, err := w.writeFrom(y, x)
	if err != nil {
		return nil, err
	}
	if root == absent || other != absent && w.weight[other] < w.weight[root] {
		root = w.not(other)
	}
	return w.factory.formula(root), nil
}

// distinguishParts returns a formula that is true in one part and false in another.
func (w *writer) distinguishParts(x, y int32) (int32, error) {
	x, y = w.v.lift(x, y)
	key := [2]int32{x, y}
	if id, ok := w.chosen[key]; ok {
		return id, nil
	}
	id, err := w.writeFrom(x, y)
	if err != nil {
		return 0, err
	}
	if id == absent || len(w.chosen) < careful {
		other, err := w.writeFrom(y, x)
		if err != nil {
			return 0, err
		}
		if id == absent || other != absent && add(w.weight[other], 1) < w.weight[id] {
			id = w.not(other)
		}
	}
	w.chosen[key] = id
	return id, nil
}

// option is an observation of one part that the other part cannot make. The rivals are the
// observations that the other part can make with the same label; the formula must exclude them.
type option struct {
	label    lts.Label
	from, to int32    // parts
	rivals   []uint64 // items of the other part
	silent   bool
	cost     uint64
}

// writeFrom returns the formula that begins with an observation of x that y cannot make, or absent.
func (w *writer) writeFrom(x, y int32) (int32, error) {
	key := [2]int32{x, y}
	if id, ok := w.positive[key]; ok {
		return id, nil
	}
	ways := 1
	if len(w.positive) < careful {
		ways = carefulWays
	}
	best := absent
	for i, o := range w.options(x, y) {
		if i == ways {
			break
		}
		id, err := w.write(o, w.v.parts[x].level-1)
		if err != nil {
			return 0, err
		}
		if best == absent || w.weight[id] < w.weight[best] {
			best = id
		}
		if len(o.rivals) == 0 {
			break // nothing is simpler than an action that the other part cannot do at all
		}
	}
	w.positive[key] = best
	return best, nil
}

// options lists the observations that writeFrom can use, those that look simplest first.
func (w *writer) options(x, y int32) []option {
	has, lacks := w.v.parts[x].signature, w.v.parts[y].signature
	level := w.v.parts[x].level - 1
	var out []option
	for _, item := range has {
		if _, found := slices.BinarySearch(lacks, item); found {
			continue
		}
		label, from, to := unpack(item)
		o := option{label: label, silent: label == lts.Tau, from: w.v.partAt(from, level), to: w.v.partAt(to, level)}
		lo, _ := slices.BinarySearch(lacks, pack(label, 0, 0))
		hi, _ := slices.BinarySearch(lacks, pack(label+1, 0, 0))
		o.rivals = lacks[lo:hi]
		if len(out) < estimateWays {
			w.estimate(&o, level)
		} else {
			o.cost = math.MaxUint64
		}
		out = append(out, o)
	}
	slices.SortStableFunc(out, func(a, b option) int {
		return cmp.Or(cmp.Compare(btoi(a.silent), btoi(b.silent)), cmp.Compare(a.cost, b.cost), cmp.Compare(len(a.rivals), len(b.rivals)))
	})
	return out
}

// estimate guesses the length of the formula from the depths of the formulas that exclude the
// rivals.
func (w *writer) estimate(o *option, level int32) {
	for i, item := range o.rivals {
		if i == estimatePool {
			o.cost += uint64(len(o.rivals) - i)
			break
		}
		_, from, to := unpack(item)
		after, before := w.v.splitLevel(o.to, w.v.partAt(to, level)), w.v.splitLevel(o.from, w.v.partAt(from, level))
		switch {
		case after == 0:
			o.cost += uint64(before)
		case before == 0:
			o.cost += uint64(after)
		default:
			o.cost += uint64(min(after, before))
		}
	}
}

// rival is an observation of the other part that the formula must exclude. It has the parts before
// and behind the step.
type rival struct {
	from, to int32
	depth    int32 // of the formula that excludes it
	after    bool  // the formula is a condition behind the step, not before it
}

// write returns the formula for an option, with conjuncts behind and before the step that exclude
// every rival. No conjunct is superfluous.
func (w *writer) write(o option, level int32) (int32, error) {
	rivals := make([]rival, len(o.rivals))
	for i, item := range o.rivals {
		_, from, to := unpack(item)
		r := rival{from: w.v.partAt(from, level), to: w.v.partAt(to, level)}
		after, before := w.v.splitLevel(o.to, r.to), w.v.splitLevel(o.from, r.from)
		r.after = before == 0 || after != 0 && after <= before
		if r.depth = before; r.after {
			r.depth = after
		}
		rivals[i] = r
	}
	// A conjunct that excludes a simple rival often excludes others too.
	slices.SortStableFunc(rivals, func(a, b rival) int { return cmp.Compare(a.depth, b.depth) })
	var after, before []int32
	for _, r := range rivals {
		if w.excluded(r, after, before) {
			continue
		}
		x, y := o.from, r.from
		if r.after {
			x, y = o.to, r.to
		}
		id, err := w.distinguishParts(x, y)
		if err != nil {
			return 0, err
		}
		if err := w.evaluate(); err != nil {
			return 0, err
		}
		if r.after {
			after = append(after, id)
		} else {
			before = append(before, id)
		}
	}
	w.dropSuperfluous(rivals, &after, &before)
	return w.build(o, after, before)
}

// excluded reports whether one of the conjuncts is false for a rival.
func (w *writer) excluded(r rival, after, before []int32) bool {
	to, from := w.v.parts[r.to].state, w.v.parts[r.from].state
	return slices.ContainsFunc(after, func(id int32) bool { return !w.truth.of(id, to) }) ||
		slices.ContainsFunc(before, func(id int32) bool { return !w.truth.of(id, from) })
}

// dropSuperfluous drops conjuncts that the others make superfluous, the longest first.
func (w *writer) dropSuperfluous(rivals []rival, after, before *[]int32) {
	byWeight := func(a, b int32) int { return cmp.Compare(w.weight[b], w.weight[a]) }
	for _, side := range []*[]int32{before, after} {
		slices.SortStableFunc(*side, byWeight)
		for i := 0; i < len(*side); {
			all := *side
			*side = slices.Concat(all[:i], all[i+1:])
			if slices.ContainsFunc(rivals, func(r rival) bool { return !w.excluded(r, *after, *before) }) {
				*side = all
				i++
			}
		}
	}
}

// build returns the node for a step with conjuncts.
func (w *writer) build(o option, after, before []int32) (int32, error) {
	then, here := w.and(after), w.and(before)
	label := w.v.g.labels[o.label]
	var id int32
	switch {
	case w.e == lts.Strong:
		id = w.diamond(label, then)
	case w.e == lts.Weak:
		id = w.weakly(label, then)
	case w.v.g.endless != 0 && o.label == w.v.g.endless:
		// The step is a loop: the states before and behind it are the same.
		id = w.diverge(w.and([]int32{then, here}))
	default:
		id = w.step(label, then, here)
	}
	return id, w.evaluate()
}

// evaluate finds out in which states the formulas that were added since its last call are true.
func (w *writer) evaluate() error {
	if err := w.fits(len(w.nodes)); err != nil {
		return err
	}
	for i := len(w.truth.sets); i < len(w.nodes); i++ {
		w.truth.evaluate(&w.nodes[i])
	}
	return nil
}

// fits returns an error if this number of partial formulas exceeds the limits.
func (w *writer) fits(parts int) error {
	if parts > w.lim.Parts || parts*w.truth.words*8 > memory {
		return fmt.Errorf("%w: it would need at least %d partial formulas for %d classes of states, more than the limits allow",
			ErrTooLarge, parts, len(w.v.block))
	}
	return nil
}
