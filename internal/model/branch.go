package model

import (
	"slices"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/spec"
)

// A completed model that is equivalent expects the target of a step to behave at once as the specification does after the step.
// That suits a branch that the model has taken: the program has shown its states there. In any other branch, the completion has
// only guessed that the program uses the names of the specification, and a state with another name has had no chance to go on.

// seenModel is the part of a completed model that was seen.
type seenModel struct {
	// steps has the transitions by their source.
	steps map[string][]Transition
	// lacksNothing is set if they alone are equivalent to the specification.
	lacksNothing bool
	// named has the states of the specification. In a completed model they stand for themselves.
	named map[string]bool
}

func newSeenModel(s *spec.Specification, list []Transition, l limits) *seenModel {
	m := &seenModel{steps: map[string][]Transition{}, lacksNothing: newChecker(s, list, l).equivalent(), named: map[string]bool{}}
	for _, t := range list {
		m.steps[t.From] = append(m.steps[t.From], t)
	}
	for _, name := range s.States() {
		m.named[name] = true
	}
	return m
}

// entersNewBranch reports whether a step may be the first one into a branch of the specification that the model never took from the
// source of the step. The completed model must reach that source.
func (c *Checker) entersNewBranch(t Transition) bool {
	full := c.completedChecker()
	if full == c || !full.equivalent() || !full.images().complete {
		return false
	}
	seen, l := c.completion.seen(), full.locate(t)
	if seen.lacksNothing || !l.hasLabel {
		return false
	}
	// Nothing is known about a target to which nothing leads.
	open := !seen.named[t.To] && !full.reaches(t.To)
	fits := func(b lts.Block) bool { return open || slices.Contains(seen.places(full, t.To), b) }
	taken := seen.taken(full, t.From)
	for _, place := range seen.places(full, t.From) {
		// An internal step that changes nothing may lead to any branch.
		inert := l.label == lts.Tau && fits(place)
		for _, o := range full.base.classes().Signature(place) {
			if !taken[o] && (inert || o.Label == l.label && fits(o.To)) {
				return true
			}
		}
	}
	return false
}

// places returns the classes of the specification that a state of the completed model may stand for.
func (m *seenModel) places(full *Checker, state string) []lts.Block {
	s, ok := full.lookup(state)
	switch {
	case !ok:
		return nil
	case m.named[state]:
		return []lts.Block{full.class(s)}
	}
	return full.images().at(s).list
}

// taken returns the branches that the model has certainly taken from a state, also after internal steps that change nothing.
func (m *seenModel) taken(full *Checker, state string) map[lts.Observation]bool {
	taken, visited := map[lts.Observation]bool{}, map[string]bool{state: true}
	for todo := []string{state}; len(todo) > 0; todo = todo[1:] {
		for _, t := range m.steps[todo[0]] {
			l := full.locate(t)
			if l.label == lts.Tau && full.class(l.from) == full.class(l.to) && !visited[t.To] {
				visited[t.To], todo = true, append(todo, t.To)
			}
			if places := m.places(full, t.To); len(places) == 1 {
				taken[lts.Observation{Label: l.label, To: places[0]}] = true
			}
		}
	}
	return taken
}
