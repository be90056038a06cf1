// Package graph decides what the graph of a model shows, and where. Its functions depend on their arguments alone.
package graph

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/lts/draw"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Sizes of the texts, in pixels. The console draws with the same ones.
const (
	fontSize   = 12.5
	lineHeight = 16
	nameWidth  = 24 // characters of a line
	nameLines  = 3
	start      = 12 // the size of the point from which instances begin
	// Actions is how many actions of a line have room in its label.
	Actions = 5
)

// Limits of a graph. They are above what people can read.
const (
	MaxStates = 5_000
	MaxMoves  = 20_000
)

const initialisation = "__initialisation__"

// move is a transition with what the graph says about it.
type move struct {
	from, action, to string
	count            uint64
	mark             spexv1.GraphMark
}

func (m *move) odd() bool {
	return m.mark == spexv1.GraphMark_GRAPH_MARK_VIOLATES || m.mark == spexv1.GraphMark_GRAPH_MARK_UNKNOWN
}

func (m *move) is(t *typesv1.Transition) bool {
	return m.from == t.GetFrom() && m.action == t.GetAction() && m.to == t.GetTo()
}

// Of returns the graph of a model and its deviations. It returns false if the graph is too large. The only error is
// that of ctx.
func Of(ctx context.Context, req *spexv1.GetGraphRequest, model *spexv1.GetModelResponse, deviations []*spexv1.DeviationInfo) (*spexv1.GetGraphResponse, bool, error) {
	all := moves(model, deviations)
	shown := all
	switch {
	case req.GetAround() != nil:
		shown = around(all, req.GetAround())
	case req.GetView() == spexv1.GraphView_GRAPH_VIEW_MAIN:
		shown = mainRoutes(all)
	case req.GetView() == spexv1.GraphView_GRAPH_VIEW_DEVIATIONS:
		shown = aroundDeviations(all)
	}
	resp := &spexv1.GetGraphResponse{
		SpecVersion: model.GetInfo().GetSpecVersion(), ModelVersion: model.GetInfo().GetVersion(), Total: uint32(len(all)), Shown: uint32(len(shown)), Share: share(all, shown),
	}
	states := connect(resp, all, shown)
	if len(states) > MaxStates || len(shown) > MaxMoves {
		return nil, false, nil
	}
	return resp, true, place(ctx, resp)
}

// moves returns all transitions of a model, and the deviations from it. The order does not depend on the counts.
func moves(model *spexv1.GetModelResponse, deviations []*spexv1.DeviationInfo) []*move {
	var out []*move
	known := map[[3]string]*move{}
	for i, t := range model.GetTransitions() {
		m := &move{from: t.GetFrom(), action: t.GetAction(), to: t.GetTo(), mark: spexv1.GraphMark_GRAPH_MARK_NEVER}
		if i < len(model.GetActivity()) {
			m.count = model.GetActivity()[i].GetCount()
		}
		if m.count > 0 || len(model.GetActivity()) == 0 {
			m.mark = spexv1.GraphMark_GRAPH_MARK_UNSPECIFIED
		}
		known[[3]string{m.from, m.action, m.to}] = m
		out = append(out, m)
	}
	regular := len(out)
	for _, d := range deviations {
		t := d.GetTransition()
		if d.GetSpecVersion() != model.GetInfo().GetSpecVersion() {
			continue
		}
		key := [3]string{t.GetFrom(), t.GetAction(), t.GetTo()}
		m := known[key]
		if m == nil {
			m = &move{from: t.GetFrom(), action: t.GetAction(), to: t.GetTo(), count: d.GetCount(), mark: spexv1.GraphMark_GRAPH_MARK_UNKNOWN}
			out, known[key] = append(out, m), m
		}
		if d.GetConformance() == conformance.Forbidden { // also if a learning model has taken the step
			m.mark = spexv1.GraphMark_GRAPH_MARK_VIOLATES
		}
	}
	slices.SortFunc(out[regular:], func(a, b *move) int {
		return slices.Compare([]string{a.from, a.action, a.to}, []string{b.from, b.action, b.to})
	})
	return out
}

// connect adds the states and lines to the answer, and returns the states.
func connect(resp *spexv1.GetGraphResponse, all, shown []*move) []*spexv1.GraphState {
	regular := map[string]bool{}
	for _, m := range all {
		if !m.odd() {
			regular[m.from], regular[m.to] = true, true
		}
	}
	index := map[string]uint32{}
	state := func(name string) uint32 {
		at, ok := index[name]
		if !ok {
			at = uint32(len(resp.States))
			index[name] = at
			resp.States = append(resp.States, &spexv1.GraphState{Name: name, Unknown: name != "" && !regular[name]})
		}
		return at
	}
	type key struct {
		from, to uint32
		mark     spexv1.GraphMark
	}
	lines := map[key]*spexv1.GraphLine{}
	for _, m := range shown {
		k := key{state(m.from), state(m.to), m.mark}
		l := lines[k]
		if l == nil {
			l = &spexv1.GraphLine{From: k.from, To: k.to, Mark: k.mark}
			lines[k] = l
			resp.Lines = append(resp.Lines, l)
		}
		a := &spexv1.GraphAction{Action: m.action, Count: m.count}
		if m.action != m.to && m.action != initialisation {
			a.Label = label(m.action)
		}
		l.Actions = append(l.Actions, a)
	}
	return resp.States
}

func label(action string) string {
	return draw.Lines(steptext.Label(action), nameWidth, 1)[0]
}

// place computes the places of the states, lines and labels.
func place(ctx context.Context, resp *spexv1.GetGraphResponse) error {
	g := draw.Graph{Root: -1}
	for i, s := range resp.States {
		s.Width, s.Height = start, start
		if s.Name == "" {
			g.Root = i
		} else {
			s.Lines = draw.Lines(s.Name, nameWidth, nameLines)
			s.Width, s.Height = 20, float64(len(s.Lines))*lineHeight+10
			for _, line := range s.Lines {
				s.Width = max(s.Width, draw.TextWidth(line, fontSize)+20)
			}
		}
		g.Nodes = append(g.Nodes, draw.Node{Width: s.Width, Height: s.Height})
	}
	if g.Root < 0 && len(resp.States) > 0 {
		g.Root = 0
	}
	for _, l := range resp.Lines {
		e := draw.Edge{From: int(l.From), To: int(l.To), Width: draw.TextWidth("✕ 88.8 k", fontSize)}
		for i, a := range l.Actions {
			e.Weight += float64(a.Count)
			if i == Actions {
				e.Height += lineHeight
			}
			if i >= Actions {
				continue
			}
			e.Height += lineHeight
			if a.Label != "" {
				e.Height += lineHeight
				e.Width = max(e.Width, draw.TextWidth(a.Label, fontSize))
			}
		}
		e.Width += 8
		g.Edges = append(g.Edges, e)
	}
	p, err := draw.Layout(ctx, g)
	if err != nil {
		return err
	}
	resp.Width, resp.Height = tenth(p.Width), tenth(p.Height)
	for i, at := range p.Nodes {
		resp.States[i].X, resp.States[i].Y = tenth(at.X), tenth(at.Y)
	}
	for i, path := range p.Edges {
		l := resp.Lines[i]
		l.X, l.Y, l.Plain = tenth(path.Label.X), tenth(path.Label.Y), path.Plain
		for _, at := range path.Points {
			l.Points = append(l.Points, tenth(at.X), tenth(at.Y))
		}
	}
	return nil
}

// tenth rounds to tenths of a pixel, which nobody sees.
func tenth(v float64) float64 { return float64(int64(v*10+0.5)) / 10 }
