package ltsfile

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/lts"
)

// A chart means what it means in UML:
//
//   - An arrow into a choice goes on along each branch, and one into a group along each arrow from its [*].
//   - An arrow with a label leaves a group from every state in it, unless one further in has the same label.
//   - An arrow without a label leaves a group from its end. If it has none, it leaves from every state too.
//   - The action of such a way is its first label, or else the name of the state at which it arrives.
//   - A way that arrives at an end from which nothing goes on is a transition only if it has a label. The end is
//     then a state, called [*] or "GROUP [*]".

// maxWays is the greatest number of ways that lead on from all choices, groups and ends together.
const maxWays = 1 << 20

// way is where an arrow arrives, and the first label on the way there.
type way struct {
	to    nodeID
	label int32
}

// ownLabel says that an arrow with this label leaves a node.
type ownLabel struct {
	from  nodeID
	label int32
}

// flattener turns a chart into the transitions of a draft.
type flattener struct {
	*chart
	d *draft
	// members are the nodes directly in each group but the whole chart.
	members map[nodeID][]nodeID
	// onward are the arrows along which a way goes on from a choice, a group or an end.
	onward map[nodeID][]arrow
	// steps are the other arrows: those with which a transition begins.
	steps []arrow
	own   map[ownLabel]bool
	// ways caches waysOn; an entry is nil while it is worked out.
	ways     map[nodeID][]way
	wayCount int
	// states has the state of the draft for each node, or -1.
	states []lts.State
	// unlabelled counts the arrows whose action is the name of their target, and ending those whose action leads to an end.
	unlabelled, ending tally
	// guarded counts the actions that seem to have a condition or an effect.
	guarded tally
}

// flatten fills a draft with the system that the chart stands for. The chart is used up.
func (c *chart) flatten(d *draft) error {
	f := &flattener{
		chart: c, d: d, members: make(map[nodeID][]nodeID), onward: make(map[nodeID][]arrow),
		own: make(map[ownLabel]bool), ways: make(map[nodeID][]way),
	}
	f.sortNodes()
	f.sortArrows()
	if err := f.addStates(); err != nil {
		return err
	}
	if err := f.markInitial(); err != nil {
		return err
	}
	for _, a := range f.steps {
		if err := f.addTransitions(a); err != nil {
			return err
		}
	}
	if d.o.Note != nil {
		for _, note := range f.notes() {
			d.o.Note(note)
		}
	}
	return nil
}

// sortNodes finds the members of the groups. A group without any is a usual state.
func (f *flattener) sortNodes() {
	for n, node := range f.nodes {
		if node.parent != wholeChart {
			f.members[node.parent] = append(f.members[node.parent], nodeID(n))
		}
	}
	for n := nodeID(1); int(n) < len(f.nodes); n++ {
		switch node := &f.nodes[n]; {
		case node.kind == groupNode && len(f.members[n]) == 0:
			node.kind = stateNode
		case node.kind == endNode && node.parent != wholeChart:
			node.name = f.nodes[node.parent].name + " " + edgeState
		}
	}
}

// sortArrows divides the arrows into onward and steps.
func (f *flattener) sortArrows() {
	f.steps = f.arrows[:0]
	for _, a := range f.arrows {
		switch from := f.nodes[a.from]; {
		case a.enters || from.kind == choiceNode:
			f.onward[a.from] = append(f.onward[a.from], a)
		case from.end != wholeChart && a.label == noLabel:
			f.onward[from.end] = append(f.onward[from.end], a)
		default:
			f.steps = append(f.steps, a)
			if from.parent != wholeChart && a.label != noLabel {
				f.own[ownLabel{a.from, a.label}] = true
			}
		}
	}
}

// follow calls yield for each way that begins with an arrow.
func (f *flattener) follow(a arrow, yield func(way) error) error {
	if kind := f.nodes[a.to].kind; kind == stateNode || kind == endNode && len(f.onward[a.to]) == 0 {
		return yield(way{a.to, a.label})
	}
	ways, err := f.waysOn(a)
	if err != nil {
		return err
	}
	for _, w := range ways {
		if a.label != noLabel {
			w.label = a.label
		}
		if err := yield(w); err != nil {
			return err
		}
	}
	return nil
}

// waysOn returns the different ways that lead on from the choice, group or end at which an arrow points.
func (f *flattener) waysOn(a arrow) ([]way, error) {
	ways, known := f.ways[a.to]
	switch name := f.shown(a.to); {
	case ways != nil:
		return ways, nil
	case known:
		return nil, f.src.fail(a.line, nil, fmt.Sprintf("the arrow leads back to %q without passing a state", name), "put a state into the circle")
	case len(f.onward[a.to]) > 0:
	case f.nodes[a.to].kind == choiceNode:
		return nil, f.src.fail(a.line, nil, fmt.Sprintf("no arrow leaves the choice %q", name), "add its branches, or make it a usual state")
	default:
		return nil, f.src.fail(a.line, nil, fmt.Sprintf("the arrow enters %q, which does not say in which of its states it begins", name),
			"add a line [*] --> S in its braces, or point the arrow at one of its states")
	}
	f.ways[a.to] = nil
	seen := make(map[way]bool)
	for _, next := range f.onward[a.to] {
		err := f.follow(next, func(w way) error {
			if f.wayCount++; f.wayCount > maxWays {
				return f.src.fail(next.line, nil, fmt.Sprintf("more than %d ways lead through the choices and nested states", maxWays), "write the transitions out")
			}
			if !seen[w] {
				seen[w], ways = true, append(ways, w)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	f.ways[a.to] = ways
	return ways, nil
}

// addStates adds the states, and the ends at which an action arrives, in the order of the file.
func (f *flattener) addStates() (err error) {
	reached := make(map[nodeID]bool)
	for _, a := range f.steps {
		err := f.follow(a, func(w way) error {
			if w.label != noLabel && f.nodes[w.to].kind == endNode {
				reached[w.to] = true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	f.states = make([]lts.State, len(f.nodes))
	for n, node := range f.nodes {
		f.states[n] = -1
		if node.kind == stateNode || reached[nodeID(n)] {
			if f.states[n], err = f.d.addState([]byte(node.name), node.line); err != nil {
				return err
			}
		}
	}
	return nil
}

// markInitial finds the one state to which the [*] of the whole chart leads.
func (f *flattener) markInitial() error {
	const hint = "a system has one initial state: add one, with an arrow to each of these"
	initial, marked := wholeChart, 0
	for _, a := range f.onward[wholeChart] {
		err := f.follow(a, func(w way) error {
			switch {
			case f.nodes[w.to].kind == endNode:
				return f.src.fail(a.line, nil, "the arrow leads from [*] to [*] without passing a state", "begin with a state: [*] --> S")
			case marked == 0:
				initial, marked = w.to, a.line
			case w.to != initial:
				return f.src.fail(a.line, nil, fmt.Sprintf("the diagram begins in %q, and by line %d also in %q", f.shown(w.to), marked, f.shown(initial)), hint)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if marked == 0 {
		return f.src.fail(0, nil, "no initial state is marked", "add a line [*] --> S")
	}
	f.d.initial = f.states[initial]
	return nil
}

// sources appends the states that an arrow with this label leaves if it begins at n.
func (f *flattener) sources(states []lts.State, n nodeID, label int32) []lts.State {
	if f.states[n] >= 0 {
		return append(states, f.states[n])
	}
	for _, member := range f.members[n] {
		if !f.own[ownLabel{member, label}] {
			states = f.sources(states, member, label)
		}
	}
	return states
}

// addTransitions adds the transitions that begin with an arrow.
func (f *flattener) addTransitions(a arrow) error {
	sources := f.sources(nil, a.from, a.label)
	return f.follow(a, func(w way) error {
		action := f.nodes[w.to].name
		switch {
		case w.label != noLabel:
			action = f.texts.labels[w.label]
			if guardOrEffect.MatchString(action) {
				f.guarded.add(a.line, w.to)
			}
			if f.nodes[w.to].kind == endNode {
				f.ending.add(a.line, w.to)
			}
		case f.nodes[w.to].kind == endNode:
			return nil
		case slices.Contains(f.d.internalNames(), action):
			return f.src.fail(a.line, nil, fmt.Sprintf("the arrow has no action, and the name of its target, %q, is that of the internal action", action), "write FROM --> TO : ACTION")
		default:
			f.unlabelled.add(a.line, w.to)
		}
		label, err := f.d.label([]byte(action), a.line)
		if err != nil {
			return err
		}
		for _, from := range sources {
			if err := f.d.checkRoom(a.line); err != nil {
				return err
			}
			f.d.add(from, label, f.states[w.to])
		}
		return nil
	})
}
