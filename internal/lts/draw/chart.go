package draw

import (
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/text/steptext"
)

// Chart is a transition system as people should see it.
type Chart struct {
	States []State
	Moves  []Move
	// Initial is the state that gets an arrow from nowhere, or -1.
	Initial int
}

// State is a box with a name.
type State struct {
	Name string
	// Final marks a state that no move leaves.
	Final bool
}

// Move is a line between two states, with one or more actions.
type Move struct {
	From, To int
	Actions  []string
	// Weight says how often the move is taken, or 0.
	Weight float64
	Mark   Mark
}

// Mark says what is special about a move.
type Mark string

// The marks of moves.
const (
	Normal   Mark = ""
	Violates Mark = "violates" // the specification does not allow the move
	Unknown  Mark = "unknown"  // the model does not know the move
	Never    Mark = "never"    // no instance has taken the move
)

// internalAction stands for the action without a name.
const internalAction = "τ"

// FromSystem returns the chart of a system. Transitions between the same states share a move.
func FromSystem(s *lts.System) Chart {
	c := Chart{States: make([]State, s.LTS.States()), Initial: int(s.LTS.Initial())}
	for n := range c.States {
		steps := s.LTS.Steps(lts.State(n))
		c.States[n] = State{Name: s.StateName(lts.State(n)), Final: len(steps) == 0}
		first := len(c.Moves)
		for _, step := range steps {
			name := internalAction
			if step.Label != lts.Tau {
				name = steptext.Label(s.Alphabet.Name(step.Label))
			}
			at := slices.IndexFunc(c.Moves[first:], func(m Move) bool { return m.To == int(step.To) })
			if at < 0 {
				at = len(c.Moves) - first
				c.Moves = append(c.Moves, Move{From: n, To: int(step.To)})
			}
			m := &c.Moves[first+at]
			m.Actions = append(m.Actions, name)
		}
	}
	return c
}

// Limits of the texts in a drawing.
const (
	stateWidth, stateLines   = 24, 3 // characters and lines of the name of a state
	actionWidth, actionLines = 18, 2 // the same of an action
	moveActions              = 6     // actions of a move
	bold                     = 1.1   // how much wider the texts of deviations are
)

// Drawing is a chart with places.
type Drawing struct {
	Chart   Chart
	Picture *Picture
	// Names are the lines of the texts in the boxes, Labels those beside the moves.
	Names, Labels [][]string
	// Sizes are the sizes of the boxes.
	Sizes []Node
}

// Draw places a chart. The only error is that of ctx.
func Draw(ctx context.Context, c Chart) (*Drawing, error) {
	d := &Drawing{Chart: c, Names: make([][]string, len(c.States)), Labels: make([][]string, len(c.Moves))}
	g := Graph{Root: c.Initial}
	for i, s := range c.States {
		d.Names[i] = wrap(visible(s.Name), stateWidth, stateLines)
		w, h := size(d.Names[i])
		g.Nodes = append(g.Nodes, Node{w + 18, h + 10})
	}
	for i, m := range c.Moves {
		d.Labels[i] = labels(m.Actions, c.States[m.To].Name)
		w, h := size(d.Labels[i])
		if m.Mark == Violates || m.Mark == Unknown {
			w *= bold
		}
		g.Edges = append(g.Edges, Edge{From: m.From, To: m.To, Width: w, Height: h, Weight: m.Weight})
	}
	d.Sizes = g.Nodes
	if c.Initial >= 0 && c.Initial < len(c.States) { // The arrow from nowhere begins at a small node.
		g.Root = len(g.Nodes)
		g.Nodes = append(g.Nodes, Node{dot, dot})
		g.Edges = append(g.Edges, Edge{From: g.Root, To: c.Initial, Weight: 1e6})
	}
	var err error
	d.Picture, err = Layout(ctx, g)
	return d, err
}

// Plain returns the number of moves that are plain lines, see Path.Plain.
func (d *Drawing) Plain() int {
	n := 0
	for _, p := range d.Picture.Edges[:len(d.Chart.Moves)] {
		if p.Plain {
			n++
		}
	}
	return n
}

// dot is the size of the point from which the initial state is entered.
const dot = 8

// labels returns the lines beside a move. It leaves out an action that has the name of the state to which
// it leads, as in discovered specifications.
func labels(actions []string, to string) []string {
	var out []string
	if len(actions) == 1 && actions[0] == to {
		return nil
	}
	for i, a := range actions {
		if i == moveActions-1 && len(actions) > moveActions {
			return append(out, fmt.Sprintf("and %d more", len(actions)-i))
		}
		out = append(out, wrap(visible(a), actionWidth, actionLines)...)
	}
	return out
}

func size(lines []string) (w, h float64) {
	for _, l := range lines {
		w = max(w, TextWidth(l, fontSize))
	}
	return w, float64(len(lines)) * lineHeight
}
