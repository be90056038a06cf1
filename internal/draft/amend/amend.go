// Package amend changes the document (the YAML or JSON file) of a specification: it adds transitions, raises time limits, and narrows rules
// or turns them into comments. It also changes which rows count in a mapping. It edits the text, so comments, layout and order stay, and it
// parses each result again to check that it means what it should.
//
// A system is one state machine in a specification: one of its parts, or the whole specification if it has no parts. A stay is an action
// that keeps the state, written with the key "in", as in {action: comment, in: any}.
package amend

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// Addition is a transition to add to a document, with the comment to write above it.
type Addition struct {
	spec.Transition
	Comment string
}

// Result is what Add returns: the document with all additions that could be made, and the specification that it means.
type Result struct {
	Document []byte
	Spec     *spec.Specification
	// Omitted has the additions that could not be made, each with the reason.
	Omitted map[spec.Transition]string
	// Implied has the transitions that the new document allows besides the old ones and the additions.
	Implied []spec.Transition
}

// Add adds transitions to the document data, which has the name file in errors. The result allows the old transitions, the additions, and
// the loops that "in: any" gives to new states. An addition that would allow more, through "*" or parts, is omitted unless widen is set.
// Add returns an error only if data is not a valid specification.
func Add(file string, data []byte, additions []Addition, widen bool) (Result, error) {
	old, err := spec.Parse(file, data)
	if err != nil {
		return Result{}, err
	}
	doc, err := readDocument(data)
	if err != nil {
		return Result{}, fmt.Errorf("%s: %w", file, err)
	}
	a := transitionAdder{file: file, doc: doc, old: old, had: setOf(old.Transitions), wanted: map[spec.Transition]bool{}, widen: widen}
	for _, add := range additions {
		a.wanted[add.Transition] = true
	}
	best := Result{Document: data, Spec: old}
	if len(additions) == 0 {
		return best, nil
	}
	if all, err := a.try(additions); err == nil {
		return all, nil
	}
	var taken []Addition
	omitted := map[spec.Transition]string{}
	for before := -1; before < len(taken); { // repeat, since one addition may lead to the state that another leaves
		before = len(taken)
		additions = slices.DeleteFunc(slices.Clone(additions), func(add Addition) bool {
			next, err := a.try(append(slices.Clip(taken), add))
			if err != nil {
				omitted[add.Transition] = err.Error()
				return false
			}
			best, taken = next, append(taken, add)
			return true
		})
	}
	for _, t := range best.Spec.Transitions {
		delete(omitted, t)
	}
	best.Omitted = omitted
	return best, nil
}

// transitionAdder holds the inputs of one call of Add, which tries out sets of additions against the same original document.
type transitionAdder struct {
	file string
	doc  *yamlDocument
	old  *spec.Specification
	// had has the transitions of old, and wanted all transitions that the caller wants to add.
	had, wanted map[spec.Transition]bool
	widen       bool
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, v := range list {
		set[v] = true
	}
	return set
}

// try returns the original document with all the given additions. If they do not fit, the error is worded as a problem of the last one.
func (a *transitionAdder) try(additions []Addition) (res Result, err error) {
	var lines, last []transitionLine
	written := map[transitionLine]bool{}
	for _, add := range additions {
		if last, err = linesFor(a.old, add); err != nil {
			return res, err
		}
		for _, l := range last {
			if bare := (transitionLine{part: l.part, Transition: l.Transition}); !written[bare] {
				written[bare], lines = true, append(lines, l)
			}
		}
	}
	if res.Document, err = a.doc.addTransitionLines(lines); err != nil {
		return res, err
	}
	if res.Spec, err = spec.Parse(a.file, res.Document); err != nil {
		return res, invalidResult(err)
	}
	res.Implied, err = a.check(res.Spec, additions, last)
	return res, err
}

// check verifies that next differs from the old specification only by the additions and by what they may imply, and returns the implied
// transitions. last has the lines of the last addition, which errors name.
func (a *transitionAdder) check(next *spec.Specification, additions []Addition, last []transitionLine) (implied []spec.Transition, err error) {
	has, known, moves := setOf(next.Transitions), a.reachableStates(next), setOf(next.Moves())
	for _, add := range additions {
		if !has[add.Transition] || !known[add.From] {
			return nil, fmt.Errorf("nothing in the file leads to the state %q", add.From)
		}
	}
	if i := slices.IndexFunc(a.old.Transitions, func(t spec.Transition) bool { return !has[t] }); i >= 0 {
		return nil, fmt.Errorf("%s would take %s away; add it by hand", a.describe(last), a.old.Transitions[i])
	}
	wasState := setOf(a.old.States())
	for _, t := range next.Transitions {
		switch {
		case a.had[t] || a.wanted[t]:
		case a.widen, !moves[t] && !wasState[t.From] && len(next.Parts) == 0:
			implied = append(implied, t)
		default:
			return nil, fmt.Errorf("%s would also allow %s; --widen writes it all the same", a.describe(last), t)
		}
	}
	if !reflect.DeepEqual(withoutTransitions(next), withoutTransitions(a.old)) {
		return nil, errors.New("it would change more than the transitions; add it by hand")
	}
	return implied, nil
}

// reachableStates returns the states of the old specification, and the states that s leads to from there.
func (a *transitionAdder) reachableStates(s *spec.Specification) map[string]bool {
	targets := map[string][]string{}
	for _, t := range s.Transitions {
		targets[t.From] = append(targets[t.From], t.To)
	}
	known := map[string]bool{}
	for todo := a.old.States(); len(todo) > 0; todo = todo[1:] {
		if state := todo[0]; !known[state] {
			known[state], todo = true, append(todo, targets[state]...)
		}
	}
	return known
}

func withoutTransitions(s *spec.Specification) spec.Specification {
	rest := *s
	rest.Transitions, rest.Stays, rest.Parts = nil, nil, nil
	for _, p := range s.Parts {
		rest.Parts = append(rest.Parts, spec.Part{Name: p.Name, InitialState: p.InitialState})
	}
	return rest
}

// describe names the lines of an addition as the subject of a sentence.
func (a *transitionAdder) describe(lines []transitionLine) string {
	if len(a.old.Parts) == 0 {
		return `together with "*" or in: any, it`
	}
	var names []string
	for _, l := range lines {
		names = append(names, fmt.Sprintf("%s in the part %q", l.Transition, a.old.Parts[l.part].Name))
	}
	return strings.Join(names, " and ")
}

// transitionLine is one element to append to a list of transitions in a document.
type transitionLine struct {
	// part is the index of the part that has the list, or noPart.
	part int
	spec.Transition
	// stays is set if the element is written as a stay, {action: A, in: [STATE]}.
	stays   bool
	comment string
}

// noPart is the index that stands for the top level of a specification without parts.
const noPart = -1

// linesFor returns the list elements that add a transition to a specification. With parts, there is one for each part that changes its
// state or has the action, unless that part allows the step already.
func linesFor(s *spec.Specification, add Addition) (lines []transitionLine, err error) {
	if len(s.Parts) == 0 {
		if hasLine(s, add.Transition) {
			return nil, nil
		}
		return []transitionLine{{noPart, add.Transition, writtenAsStay(s, add.Transition), add.Comment}}, nil
	}
	from, errFrom := splitState(s, add.From)
	to, errTo := splitState(s, add.To)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return nil, err
	}
	concerned := false
	for i, p := range systemsOf(s) {
		t := spec.Transition{From: from[i], Action: add.Action, To: to[i]}
		if t.From == t.To && !slices.ContainsFunc(p.Transitions, func(o spec.Transition) bool { return o.Action == t.Action }) {
			continue
		}
		concerned = true
		if !hasLine(p, t) {
			lines = append(lines, transitionLine{i, t, writtenAsStay(p, t), add.Comment})
		}
	}
	if !concerned { // nothing tells which part a new action belongs to, so all parts get it
		for i, state := range from {
			lines = append(lines, transitionLine{i, spec.Transition{From: state, Action: add.Action, To: state}, true, add.Comment})
		}
	}
	return lines, nil
}

// writtenAsStay reports whether a transition should be written as a stay, and not as an ordinary loop. That is so if its action is a stay
// elsewhere, or if a loop would make a terminal state a running one, with timeouts and without pruning.
func writtenAsStay(s *spec.Specification, t spec.Transition) bool {
	return t.From == t.To && (slices.ContainsFunc(s.Stays, func(stay spec.Stay) bool { return slices.Contains(stay.Actions, t.Action) }) ||
		slices.Contains(s.Terminal(), t.From))
}

// hasLine reports whether the system s needs no new element for a transition: it has the transition, or "in: any" will give it to a new
// state.
func hasLine(s *spec.Specification, t spec.Transition) bool {
	anywhere := func(stay spec.Stay) bool { return len(stay.States) == 0 && slices.Contains(stay.Actions, t.Action) }
	comesWithState := t.From == t.To && slices.ContainsFunc(s.Stays, anywhere) && !slices.Contains(s.States(), t.From)
	return comesWithState || slices.Contains(s.Transitions, t)
}
