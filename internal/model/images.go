package model

import (
	"slices"

	"github.com/spexio/spex/internal/lts"
)

// maxImages bounds the pairs of a state and an image that a Checker stores. If there are more, the
// images are unknown: then rules N and L (see Rule) are not used, and explanations are less exact.
const maxImages = 1 << 18

// images holds for each reachable state of a model its images: the classes of the specification
// that the state may correspond to. These are the classes that the specification can be in after
// some path that leads the model to the state. No branching bisimulation between the specification
// and the model, or an extension of the model, relates the state to any other class.
type images struct {
	// parent holds the images of the states that are not in extra. It is nil for the images of a
	// base.
	parent *images
	own    []blockSet
	extra  map[lts.State]*blockSet
	pairs  int
	limit  int
	// complete is false when the search stopped at its limit.
	complete bool
	// doomed is set if the model has a step that the specification cannot take because no image of
	// the step's source allows it. Then neither the model nor any extension of it is equivalent.
	doomed bool
}

// blockSet is a set of classes, nearly always of one or two.
type blockSet struct {
	list []lts.Block
	bits []uint64 // the same set, for large sets only
}

// manyBlocks is the size from which a set is searched by bits.
const manyBlocks = 24

func (s *blockSet) has(b lts.Block) bool {
	if s.bits != nil {
		i := int(b >> 6)
		return i < len(s.bits) && s.bits[i]>>(b&63)&1 != 0
	}
	return slices.Contains(s.list, b)
}

// add adds a class that the set does not have.
func (s *blockSet) add(b lts.Block) {
	s.list = append(s.list, b)
	switch {
	case len(s.list) < manyBlocks:
	case s.bits == nil:
		for _, x := range s.list {
			s.set(x)
		}
	default:
		s.set(b)
	}
}

func (s *blockSet) set(b lts.Block) {
	for int(b>>6) >= len(s.bits) {
		s.bits = append(s.bits, 0)
	}
	s.bits[b>>6] |= 1 << (b & 63)
}

var noBlocks blockSet

// at returns the images of a state. The caller must not change them.
func (im *images) at(s lts.State) *blockSet {
	for ; im.parent != nil; im = im.parent {
		if set, ok := im.extra[s]; ok {
			return set
		}
	}
	if int(s) < len(im.own) {
		return &im.own[s]
	}
	return &noBlocks
}

// pair is a state and an image of it.
type pair struct {
	state lts.State
	block lts.Block
}

// add adds an image and reports whether it is new.
func (im *images) add(x pair) bool {
	set := im.at(x.state)
	if set.has(x.block) {
		return false
	}
	im.pairs++
	if im.parent != nil && im.extra[x.state] == nil {
		set = &blockSet{list: slices.Clone(set.list), bits: slices.Clone(set.bits)}
		im.extra[x.state] = set
	}
	set.add(x.block)
	return true
}

// child returns a copy of im that can be extended without changing im. im must be complete.
func (im *images) child() *images {
	return &images{parent: im, extra: map[lts.State]*blockSet{}, pairs: im.pairs, limit: im.limit, complete: true, doomed: im.doomed}
}

// propagate adds all images that follow from the pairs in todo. steps returns the steps of a state
// in two parts; steps to states for which stop is true add nothing.
func (im *images) propagate(c *classes, todo []pair, steps func(lts.State) (a, b []lts.Step), stop func(lts.State) bool) {
	for len(todo) > 0 {
		if im.pairs > im.limit {
			im.complete = false
			return
		}
		x := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		a, b := steps(x.state)
		for _, part := range [2][]lts.Step{a, b} {
			for _, step := range part {
				if stop == nil || !stop(step.To) {
					todo = im.addTargets(c, x.block, step.Label, step.To, todo)
				}
			}
		}
	}
}

// addTargets adds the images that a step's target gets from one image of its source, and appends
// the new pairs to todo.
func (im *images) addTargets(c *classes, block lts.Block, label lts.Label, to lts.State, todo []pair) []pair {
	if label == lts.Tau {
		if next := (pair{to, block}); im.add(next) {
			todo = append(todo, next)
		}
	}
	for _, o := range c.by(block, label) {
		if next := (pair{to, o.To}); im.add(next) {
			todo = append(todo, next)
		}
	}
	return todo
}

// stuck reports whether one of the given steps is impossible at every image of the state.
func (im *images) stuck(c *classes, s lts.State, steps []lts.Step) bool {
	for _, step := range steps {
		possible := false
		for _, block := range im.at(s).list {
			if possible = step.Label == lts.Tau || len(c.by(block, step.Label)) > 0; possible {
				break
			}
		}
		if !possible {
			return true
		}
	}
	return false
}

// images computes the images at its first call: it follows the model from its initial state
// together with the specification. The model must have exactly one initialisation.
func (b *base) images(limit int) *images {
	b.imagesOnce.Do(func() {
		c := b.classes()
		im := &images{own: make([]blockSet, b.graph.States()), limit: limit, complete: true}
		first := pair{b.initial, c.start}
		im.add(first)
		im.propagate(c, []pair{first}, func(s lts.State) (x, y []lts.Step) { return b.graph.Steps(s), nil }, nil)
		if !im.complete {
			im = &images{}
		}
		for s := range im.own {
			im.doomed = im.doomed || c.reachable[s] && im.stuck(c, lts.State(s), b.graph.Steps(lts.State(s)))
		}
		b.imagesOf = im
	})
	return b.imagesOf
}
