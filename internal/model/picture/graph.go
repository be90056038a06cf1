package picture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/internal/lts/draw"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file draws the graph of a model, with its traffic and its deviations.

var marks = map[spexv1.GraphMark]draw.Mark{
	spexv1.GraphMark_GRAPH_MARK_NEVER:    draw.Never,
	spexv1.GraphMark_GRAPH_MARK_VIOLATES: draw.Violates,
	spexv1.GraphMark_GRAPH_MARK_UNKNOWN:  draw.Unknown,
}

// WriteGraph writes a graph as SVG.
func WriteGraph(ctx context.Context, w io.Writer, title string, g *spexv1.GetGraphResponse) error {
	c := draw.Chart{Initial: -1}
	index := make([]int, len(g.GetStates()))
	for i, s := range g.GetStates() {
		if index[i] = len(c.States); s.GetName() == "" { // draw.Draw adds the beginning itself
			index[i] = -1
			continue
		}
		c.States = append(c.States, draw.State{Name: s.GetName()})
	}
	for _, l := range g.GetLines() {
		if int(max(l.GetFrom(), l.GetTo())) >= len(index) || index[l.GetTo()] < 0 {
			return errors.New("the server sent a line that has no state at its end: upgrade the server or this program")
		}
		from, to := index[l.GetFrom()], index[l.GetTo()]
		if from < 0 && c.Initial < 0 {
			c.Initial = to
			continue
		}
		m := draw.Move{From: max(from, 0), To: to, Mark: marks[l.GetMark()]}
		for _, a := range l.GetActions() {
			m.Weight += float64(a.GetCount())
			// The label is empty where the action has the name of the state to which it leads.
			m.Actions = append(m.Actions, strings.TrimSpace(fmt.Sprintf("%s %d", a.GetLabel(), a.GetCount())))
		}
		if from >= 0 {
			c.Moves = append(c.Moves, m)
		}
	}
	d, err := draw.Draw(ctx, c)
	if err != nil {
		return err
	}
	return d.WriteSVG(w, title)
}
