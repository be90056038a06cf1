package draw

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

// box is a rectangle.
type box struct{ left, top, right, bottom float64 }

func around(at Point, w, h float64) box {
	return box{at.X - w/2, at.Y - h/2, at.X + w/2, at.Y + h/2}
}

func (a box) overlaps(b box) bool {
	const touch = 0.01
	return a.left < b.right-touch && b.left < a.right-touch && a.top < b.bottom-touch && b.top < a.bottom-touch
}

// on returns points of a path, beginning and end included.
func (p Path) on(yield func(Point) bool) {
	const parts = 12
	for i := 0; i+3 < len(p.Points); i += 3 {
		a, b, c, d := p.Points[i], p.Points[i+1], p.Points[i+2], p.Points[i+3]
		for j := range parts + 1 {
			t := float64(j) / parts
			u := 1 - t
			at := Point{
				u*u*u*a.X + 3*u*u*t*b.X + 3*u*t*t*c.X + t*t*t*d.X,
				u*u*u*a.Y + 3*u*u*t*b.Y + 3*u*t*t*c.Y + t*t*t*d.Y,
			}
			if !yield(at) {
				return
			}
		}
	}
}

// checkPicture fails if things overlap, if a line crosses a box or a label, or if something is outside.
func checkPicture(t interface{ Fatalf(string, ...any) }, g Graph, p *Picture) {
	type thing struct {
		box
		name string
	}
	var things []thing
	for i, n := range g.Nodes {
		things = append(things, thing{around(p.Nodes[i], n.Width, n.Height), fmt.Sprint("node ", i)})
	}
	for i, e := range g.Edges {
		if e.Width > 0 && !p.Edges[i].Plain {
			things = append(things, thing{around(p.Edges[i].Label, e.Width, e.Height), fmt.Sprint("label ", i)})
		}
	}
	for i, a := range things {
		if a.left < 0 || a.top < 0 || a.right > p.Width || a.bottom > p.Height {
			t.Fatalf("%s is outside of the picture: %+v of %v x %v", a.name, a.box, p.Width, p.Height)
		}
		for _, b := range things[:i] {
			if a.overlaps(b.box) {
				t.Fatalf("%s %+v overlaps %s %+v", a.name, a.box, b.name, b.box)
			}
		}
	}
	for i, path := range p.Edges {
		if path.Plain {
			continue
		}
		for at := range path.on {
			for _, b := range things {
				if b.has(at) {
					t.Fatalf("edge %d (%+v) crosses %s %+v at %+v", i, g.Edges[i], b.name, b.box, at)
				}
			}
		}
		first, last := path.Points[0], path.Points[len(path.Points)-1]
		if !touches(first, p.Nodes[g.Edges[i].From], g.Nodes[g.Edges[i].From]) || !touches(last, p.Nodes[g.Edges[i].To], g.Nodes[g.Edges[i].To]) {
			t.Fatalf("edge %d (%+v) runs from %+v to %+v, away from its nodes", i, g.Edges[i], first, last)
		}
	}
}

// has reports whether a point is inside, and not on the edge.
func (a box) has(p Point) bool {
	const edge = 0.05
	return p.X > a.left+edge && p.X < a.right-edge && p.Y > a.top+edge && p.Y < a.bottom-edge
}

func touches(at, node Point, size Node) bool {
	const near = 0.1
	return math.Abs(at.X-node.X) <= size.Width/2+near && math.Abs(at.Y-node.Y) <= size.Height/2+near
}

func anyGraph(t *rapid.T) Graph {
	n := rapid.IntRange(1, 30).Draw(t, "nodes")
	size := rapid.Float64Range(4, 120)
	g := Graph{Root: rapid.IntRange(-1, n-1).Draw(t, "root")}
	for range n {
		g.Nodes = append(g.Nodes, Node{size.Draw(t, "width"), size.Draw(t, "height")})
	}
	for range rapid.IntRange(0, 60).Draw(t, "edges") {
		e := Edge{From: rapid.IntRange(0, n-1).Draw(t, "from"), To: rapid.IntRange(0, n-1).Draw(t, "to")}
		if rapid.Bool().Draw(t, "labelled") {
			e.Width, e.Height = size.Draw(t, "label width"), size.Draw(t, "label height")
		}
		e.Weight = float64(rapid.IntRange(0, 1000).Draw(t, "weight"))
		g.Edges = append(g.Edges, e)
	}
	return g
}

func TestNothingOverlaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := anyGraph(t)
		p, err := Layout(context.Background(), g)
		if err != nil {
			t.Fatal(err)
		}
		checkPicture(t, g, p)
		again, _ := Layout(context.Background(), g)
		if !reflect.DeepEqual(p, again) {
			t.Fatal("the same graph has two pictures")
		}
	})
}

// The most used way is a straight line downwards, whatever else there is.
func TestMostUsedWayIsStraight(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := anyGraph(t)
		way := rapid.Permutation(indexes(len(g.Nodes))).Draw(t, "way")
		way = way[:rapid.IntRange(1, len(way)).Draw(t, "length")]
		g.Root = way[0]
		for i := 1; i < len(way); i++ {
			g.Edges = append(g.Edges, Edge{From: way[i-1], To: way[i], Weight: 5000})
		}
		p, err := Layout(context.Background(), g)
		if err != nil {
			t.Fatal(err)
		}
		for i := 1; i < len(way); i++ {
			above, below := p.Nodes[way[i-1]], p.Nodes[way[i]]
			if math.Abs(above.X-below.X) > 0.01 || above.Y >= below.Y {
				t.Fatalf("node %d is at %+v, and the next one, %d, at %+v", way[i-1], above, way[i], below)
			}
		}
	})
}

func indexes(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}

func TestLargeGraphsGetPlainLines(t *testing.T) {
	g := Graph{Root: 0}
	const n = 400
	for i := range n {
		g.Nodes = append(g.Nodes, Node{30, 20})
		if i > 0 {
			g.Edges = append(g.Edges, Edge{From: i - 1, To: i, Weight: 10})
			g.Edges = append(g.Edges, Edge{From: i * 7 % n, To: i * 31 % n, Width: 20, Height: 10})
		}
	}
	p, err := Layout(context.Background(), g)
	if err != nil {
		t.Fatal(err)
	}
	checkPicture(t, g, p)
	plain := 0
	for i, e := range p.Edges {
		if e.Plain {
			plain++
			if g.Edges[i].Weight > 0 {
				t.Errorf("edge %d is plain, although it is short and heavy", i)
			}
		}
	}
	if plain == 0 || plain > n*3/4 {
		t.Errorf("%d of %d edges are plain", plain, len(p.Edges))
	}
}

func TestLayoutEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := Layout(ctx, Graph{Nodes: []Node{{1, 1}}}); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
}
