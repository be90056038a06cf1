package ltsfile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// guardOrEffect finds the labels that UML reads as "event [guard] / effect".
var guardOrEffect = regexp.MustCompile(`\S\s*\[.+\]|^\[.+\]$|\s/|/\s`)

// tally counts the lines to which a note applies, and keeps the first one with its node.
type tally struct {
	lines, first, last int
	node               nodeID
}

// add counts a line, unless it was the last one to be counted.
func (t *tally) add(line int, n nodeID) {
	if line == t.last {
		return
	}
	if t.lines++; t.first == 0 || line < t.first {
		t.first, t.node = line, n
	}
	t.last = line
}

// notes tells where the system says more or less than the picture: once for each kind of place, and for each group that arrows leave.
func (f *flattener) notes() []Note {
	var notes []Note
	note := func(t tally, message, hint string) {
		if t.lines > 1 {
			message += fmt.Sprintf("; likewise in %s", count(t.lines-1, "more line"))
		}
		if t.lines > 0 {
			notes = append(notes, Note{t.first, message, hint})
		}
	}
	var described, begins, branches tally
	for n, line := range f.described {
		if f.nodes[n].kind == stateNode && !f.nodes[n].named {
			described.add(line, n)
		}
	}
	for n, arrows := range f.onward {
		for _, a := range arrows {
			switch {
			case a.label == noLabel:
			case n == wholeChart:
				begins.add(a.line, n)
			default:
				branches.add(a.line, n)
			}
		}
	}
	leaving := make(map[nodeID]tally)
	for _, a := range f.steps {
		if f.nodes[a.from].kind == groupNode && (a.label != noLabel || f.nodes[a.to].kind != endNode || len(f.onward[a.to]) > 0) {
			t := leaving[a.from]
			t.add(a.line, a.from)
			leaving[a.from] = t
		}
	}
	note(described, fmt.Sprintf("the state is called %q, not by its description", f.shown(described.node)), `to name it, write state "NAME" as ID`)
	note(begins, "the label at the beginning is not an action", "if it is reported as a step, draw a state before it")
	note(branches, "the label is not checked as a condition, and is the action only if no arrow before it has one", "a rule can check a condition")
	note(f.guarded, "the whole label is the action's name: a part in brackets is not checked as a condition, and one after a slash is no effect",
		"leave only the action in the label; a rule can check a condition")
	note(f.ending, fmt.Sprintf("the label on the way to the end is an action, which leads to a state %q", f.shown(f.ending.node)), "remove the label if it is not a step")
	note(f.unlabelled, fmt.Sprintf("the arrow has no label, so its action is called like its target, %q", f.shown(f.unlabelled.node)), "to name it, write FROM --> TO : ACTION")
	for group, t := range leaving {
		note(t, fmt.Sprintf("the arrow leaves %q from any of its states (%s)", f.shown(group), f.stateList(group)), "if only one may take it, begin the arrow there")
	}
	slices.SortStableFunc(notes, func(a, b Note) int { return cmp.Compare(a.Line, b.Line) })
	return notes
}

// stateList names the first states of a group.
func (f *flattener) stateList(group nodeID) string {
	const most = 10
	var names []string
	states := f.sources(nil, group, noLabel)
	for _, s := range states[:min(len(states), most)] {
		names = append(names, cut([]byte(f.d.names[s])))
	}
	if len(states) > most {
		names = append(names, fmt.Sprintf("and %d more", len(states)-most))
	}
	return strings.Join(names, ", ")
}
