package ltsfile

import "fmt"

// maxBranching is the greatest number of choices and groups that a chart may declare. It bounds how
// deep they nest, and how many of them an arrow passes.
const maxBranching = 1000

// nodeID is an index into chart.nodes.
type nodeID int32

// wholeChart is the group that contains all other nodes. It is nobody's end, so it also stands for none.
const wholeChart nodeID = 0

type nodeKind uint8

const (
	stateNode nodeKind = iota
	choiceNode
	// groupNode is a state that contains others.
	groupNode
	// endNode is the [*] at which its parent ends.
	endNode
)

type node struct {
	name string
	// line is where the node was declared, or else first mentioned.
	line        int
	parent, end nodeID
	kind        nodeKind
	// named is true if the node was given a name besides its id.
	named bool
}

// noLabel is the label of an arrow without text.
const noLabel = -1

type arrow struct {
	from, to nodeID
	// label is an index into chart.texts.labels, or noLabel.
	label int32
	// enters is true if the arrow begins at the [*] in the group from.
	enters bool
	line   int
}

// chart is a state diagram as it is drawn: with choices, states in states, and arrows at [*].
type chart struct {
	src *source
	// texts keeps the names and labels, and holds them to the limits.
	texts     *draft
	ids       map[string]nodeID
	nodes     []node
	arrows    []arrow
	branching int
	// marks are the arrows at [*] without a label, with 0 for their lines. They are kept once, and
	// do not count as transitions.
	marks map[arrow]bool
	// described are the states with a description that is not their name, and its first line.
	described map[nodeID]int
}

func newChart(src *source, o *Options) *chart {
	return &chart{
		src: src, texts: newDraft(src, o), nodes: []node{{kind: groupNode}},
		ids: make(map[string]nodeID), marks: make(map[arrow]bool), described: make(map[nodeID]int),
	}
}

// shown returns the name of a node for a message.
func (c *chart) shown(n nodeID) string { return cut([]byte(c.nodes[n].name)) }

// add adds a state with a new id.
func (c *chart) add(id []byte) (nodeID, error) {
	s, err := c.texts.addState(id, c.src.line)
	if err != nil {
		return 0, err
	}
	n, name := nodeID(len(c.nodes)), c.texts.names[s]
	c.ids[name] = n
	c.nodes = append(c.nodes, node{name: name, line: c.src.line})
	return n, nil
}

// name gives a node its name. Here and below, text is the current line, for errors.
func (c *chart) name(n nodeID, name, text []byte) error {
	if c.nodes[n].named && c.nodes[n].name != string(name) {
		return c.src.fail(c.src.line, text, fmt.Sprintf("the state is already called %q", c.shown(n)), "give each state one name")
	}
	c.nodes[n].name, c.nodes[n].named = string(name), true
	return c.texts.checkName("name of the state", name, c.src.line)
}

// describe records that a node has a description.
func (c *chart) describe(n nodeID, description []byte) {
	if c.described[n] == 0 && string(description) != c.nodes[n].name {
		c.described[n] = c.src.line
	}
}

// declare makes a node a choice or a group.
func (c *chart) declare(n nodeID, kind nodeKind, text []byte) error {
	if old := c.nodes[n]; old.kind != stateNode && old.kind != kind {
		return c.src.fail(c.src.line, text, fmt.Sprintf("line %d declares %q as another kind of state", old.line, c.shown(n)), "a choice cannot contain states: give one of the two another id")
	}
	if c.branching++; c.branching > maxBranching {
		return c.src.fail(c.src.line, text, fmt.Sprintf("there are more than %d choices and states that contain others", maxBranching), "write the transitions out")
	}
	c.nodes[n].kind, c.nodes[n].line = kind, c.src.line
	return nil
}

// contains reports whether n is the group or lies in it, at any depth.
func (c *chart) contains(group, n nodeID) bool {
	for n != group && n != wholeChart {
		n = c.nodes[n].parent
	}
	return n == group
}

// place records that a node is mentioned in the braces of a group. It belongs to the innermost group that mentions it.
func (c *chart) place(n, group nodeID, text []byte) error {
	parent := c.nodes[n].parent
	switch {
	case c.contains(group, parent) || c.contains(n, group):
	case c.contains(parent, group):
		c.nodes[n].parent = group
	default:
		return c.src.fail(c.src.line, text, fmt.Sprintf("%q is both in %q and in %q", c.shown(n), c.shown(parent), c.shown(group)),
			"give two states two ids, and write an arrow from one block to another outside of both")
	}
	return nil
}

// endOf finds or adds the end of a group.
func (c *chart) endOf(group nodeID) nodeID {
	if c.nodes[group].end == wholeChart {
		c.nodes[group].end = nodeID(len(c.nodes))
		c.nodes = append(c.nodes, node{name: edgeState, line: c.src.line, parent: group, kind: endNode})
	}
	return c.nodes[group].end
}

// connect adds an arrow of the current line. The label may be empty.
func (c *chart) connect(a arrow, label []byte) (err error) {
	a.label = noLabel
	if len(label) == 0 && (a.enters || c.nodes[a.to].kind == endNode) {
		if c.marks[a] {
			return nil
		}
		c.marks[a] = true
	} else if len(c.arrows)-len(c.marks) >= c.texts.o.MaxTransitions {
		return c.texts.tooManyTransitions(c.src.line)
	}
	if len(label) > 0 {
		if a.label, err = c.texts.label(label, c.src.line); err != nil {
			return err
		}
	}
	a.line = c.src.line
	c.arrows = append(c.arrows, a)
	return nil
}
