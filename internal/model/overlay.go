package model

import (
	"cmp"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/lts"
)

// overlay holds transitions that were added to a base without changing the classes of the states
// that the model can reach. There are two kinds of additions. For the first kind, rule E1 or E2
// (see Rule) proves that no class changes; such additions can be combined. For the second kind, the
// model cannot reach the source of the addition, not even with all the other additions.
type overlay struct {
	added  []Transition         // none of them in the base; there may be duplicates
	states map[string]lts.State // numbers of the states that the base lacks
	count  int                  // number of these states
	// out and in hold the additions of the first kind, by source and by target.
	out, in adjacency
	// apart holds the additions of the second kind. If there are any, the classes of states that
	// the model cannot reach are unknown.
	apart map[Transition]struct{}
	// culprit is an addition that no equivalent model can have. With a culprit, neither the model
	// nor any extension of it is equivalent. The overlay may then have additions of other kinds
	// too, so it knows only the transitions of the model and the verdict about it.
	culprit *Transition
	// reachable holds the states that the model can reach only with the additions.
	reachable map[lts.State]bool

	imagesOnce sync.Once
	imagesOf   *images
	fullOnce   sync.Once
	full       *Checker
}

// adjacency holds steps, sorted by the state at one of their ends.
type adjacency struct {
	ends  []lts.State // sorted
	steps []lts.Step  // To is the other end
}

// transition is a transition whose states and action are given by their numbers in the union (see
// base).
type transition struct {
	from lts.State
	step lts.Step
}

func newAdjacency(list []transition) adjacency {
	slices.SortFunc(list, func(a, b transition) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.step.Label, b.step.Label), cmp.Compare(a.step.To, b.step.To))
	})
	list = slices.Compact(list)
	a := adjacency{make([]lts.State, len(list)), make([]lts.Step, len(list))}
	for i, t := range list {
		a.ends[i], a.steps[i] = t.from, t.step
	}
	return a
}

// at returns the steps at a state, sorted.
func (a *adjacency) at(s lts.State) []lts.Step {
	lo, _ := slices.BinarySearch(a.ends, s)
	hi := lo
	for hi < len(a.ends) && a.ends[hi] == s {
		hi++
	}
	return a.steps[lo:hi:hi]
}

// maxOverlay bounds the additions of an overlay. For more additions, a new base is cheaper.
const maxOverlay = 4096

// newOverlay returns an overlay with the additions. It returns nil if a new base is needed: there
// are too many additions, or they may change the classes of states that the model can reach. The
// model must have exactly one initialisation, and the additions none.
func newOverlay(b *base, added []Transition, l limits) *overlay {
	if len(added) > maxOverlay {
		return nil
	}
	c := b.classes()
	o := &overlay{added: added, states: map[string]lts.State{}, reachable: map[lts.State]bool{}, apart: map[Transition]struct{}{}}
	out, in := make([]transition, 0, len(added)), make([]transition, 0, len(added))
	var apart, todo []lts.State
	var unstable []Transition
	for _, t := range added {
		from, to := o.state(b, t.From), o.state(b, t.To)
		label, stable := b.label(t.Action)
		if stable {
			_, stable = c.preserves(o.class(b, from), label, o.class(b, to))
		}
		if !stable {
			o.apart[t] = struct{}{}
			apart, unstable = append(apart, from), append(unstable, t)
			continue
		}
		out = append(out, transition{from, lts.Step{Label: label, To: to}})
		in = append(in, transition{to, lts.Step{Label: label, To: from}})
		if o.reaches(b, from) {
			todo = append(todo, to)
		}
	}
	o.out, o.in = newAdjacency(out), newAdjacency(in)
	o.reach(b, todo)
	part := &Checker{base: b, over: o, limits: l}
	reached := false
	for i, s := range apart {
		if !o.reaches(b, s) {
			continue
		}
		reached = true
		if t := unstable[i]; part.excludes(t) && (o.culprit == nil || Compare(t, *o.culprit) < 0) {
			o.culprit = &t
		}
	}
	if reached && o.culprit == nil {
		return nil
	}
	return o
}

// excludes reports whether, by rule N, no equivalent model can have the step t, with or without
// other additions. The model must be able to reach the state in which t begins.
func (c *Checker) excludes(t Transition) bool {
	l := c.locate(t)
	return !l.hasLabel || l.label >= c.base.specLabels || c.impossible(l)
}

// unclear reports whether there may be states whose classes are unknown. The model cannot reach
// these states.
func (o *overlay) unclear() bool { return len(o.apart) > 0 }

// state returns the number of a state. It adds the state to the overlay if neither the base nor the
// overlay has it.
func (o *overlay) state(b *base, name string) lts.State {
	if s, ok := b.index[name]; ok {
		return s
	}
	s, ok := o.states[name]
	if !ok {
		s = lts.State(b.graph.States() + o.count)
		o.states[name] = s
		o.count++
	}
	return s
}

// class returns the class of a state. A state that the base lacks is in the class of states without
// behaviour.
func (o *overlay) class(b *base, s lts.State) lts.Block {
	if int(s) < b.graph.States() {
		return b.classes().Block(s)
	}
	return b.classes().isolated
}

func (o *overlay) reaches(b *base, s lts.State) bool {
	return int(s) < b.graph.States() && b.classes().reachable[s] || o.reachable[s]
}

// reach marks the states, and all states that they lead to, as reachable.
func (o *overlay) reach(b *base, todo []lts.State) {
	for len(todo) > 0 {
		s := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if o.reaches(b, s) {
			continue
		}
		o.reachable[s] = true
		if int(s) < b.graph.States() {
			for _, step := range b.graph.Steps(s) {
				todo = append(todo, step.To)
			}
		}
		for _, step := range o.out.at(s) {
			todo = append(todo, step.To)
		}
	}
}

// images returns the images of the base, extended by those that follow from the additions.
func (o *overlay) images(c *Checker) *images {
	o.imagesOnce.Do(func() {
		b := c.base
		parent := b.images(c.limits.images)
		if !parent.complete {
			o.imagesOf = parent
			return
		}
		im := parent.child()
		var todo []pair
		for i, from := range o.out.ends {
			for _, block := range parent.at(from).list {
				todo = im.addTargets(b.classes(), block, o.out.steps[i].Label, o.out.steps[i].To, todo)
			}
		}
		im.propagate(b.classes(), todo, c.steps, nil)
		if !im.complete {
			o.imagesOf = &images{}
			return
		}
		stuck := func(s lts.State, steps []lts.Step) {
			im.doomed = im.doomed || im.stuck(b.classes(), s, steps)
		}
		for s := range o.reachable {
			x, y := c.steps(s)
			stuck(s, x)
			stuck(s, y)
		}
		for i, from := range o.out.ends {
			if o.reaches(b, from) {
				stuck(from, o.out.steps[i:i+1])
			}
		}
		o.imagesOf = im
	})
	return o.imagesOf
}

// whole returns a checker of the same model that can also grade and explain. This is c itself,
// unless its overlay has a culprit.
func (c *Checker) whole() *Checker {
	if c.over != nil && c.over.culprit != nil {
		return c.over.fullChecker(c)
	}
	return c
}

// fullChecker returns a checker of the same model without an overlay. It knows the classes of all
// states.
func (o *overlay) fullChecker(c *Checker) *Checker {
	o.fullOnce.Do(func() {
		o.full = newChecker(c.base.spec, slices.Concat(c.base.model, o.added), c.limits)
	})
	return o.full
}

// With returns a checker of the model with more transitions. They may be in any order and must be
// ones that Check accepts. With does not keep the slice.
//
// The new checker shares the results of c in two cases: if no addition changes them, or if no
// equivalent model can have one of the additions. Rules E0, E1 and E2 find the first case, and rule
// N the second (see Rule). Then With takes time in proportion to the additions, including those of
// earlier calls. Otherwise it costs as much as NewChecker.
//
// The new checker gives the same verdicts and grades as one from NewChecker. Other results may
// differ: another rule may have decided, an explanation that names one of several states may name
// another, and the reason why a model is not equivalent may be more exact.
func (c *Checker) With(added []Transition) *Checker {
	var fresh []Transition
	shared := len(c.base.initials) == 1
	for _, t := range added {
		if !c.knows(t) {
			fresh = append(fresh, t)
			shared = shared && !isInit(t)
		}
	}
	if len(fresh) == 0 {
		return c
	}
	all := fresh
	if c.over != nil {
		all = append(fresh, c.over.added...)
	}
	if shared {
		if o := newOverlay(c.base, all, c.limits); o != nil {
			return &Checker{base: c.base, over: o, limits: c.limits}
		}
	}
	return newChecker(c.base.spec, slices.Concat(c.base.model, all), c.limits)
}

// transitions returns the transitions of the model, sorted by Compare and without duplicates.
func (c *Checker) transitions() []Transition {
	if c.over == nil {
		return Union(c.base.model)
	}
	return Union(c.base.model, c.over.added)
}

// knows reports whether the model has a transition.
func (c *Checker) knows(t Transition) bool {
	if isInit(t) {
		return slices.Contains(c.base.initials, t.To)
	}
	return c.locate(t).known
}
