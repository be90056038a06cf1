package draw

import "context"

// Graph is what Layout places.
type Graph struct {
	Nodes []Node
	Edges []Edge
	// Root is the node on top, or -1 if no node belongs there.
	Root int
}

// Node is a box.
type Node struct{ Width, Height float64 }

// Edge is a line between two nodes. Its label has the size Width by Height; an edge without a
// label has none. Weight says how much the edge is used: the heavier an edge, the more it runs
// straight down. It is at least 0.
type Edge struct {
	From, To      int
	Width, Height float64
	Weight        float64
}

// Point is a place; x grows to the right, y downwards.
type Point struct{ X, Y float64 }

// Picture has the places of a graph.
type Picture struct {
	Width, Height float64
	// Nodes are the centres of the boxes.
	Nodes []Point
	Edges []Path
}

// Path is the line of an edge.
type Path struct {
	// Points are the first point of the line, and then three points for each cubic Bézier curve:
	// two control points and the end of the curve.
	Points []Point
	// Label is the centre of the label.
	Label Point
	// Plain is set if the graph is too large for a better line: this one is straight, may cross
	// boxes, and has no room for its label.
	Plain bool
}

// The spaces between things.
const (
	nodeSpace  = 26 // between two boxes of a row
	lineSpace  = 11 // between a line and what is beside it
	labelSpace = 5  // between a line and its label
	rowSpace   = 12 // least space between two rows
	partSpace  = 40 // between parts that no edge connects
	margin     = 8
)

// maxBends bounds the points at which lines pass a row. The longest lines of a graph that would have
// more are drawn plainly.
const maxBends = 24_000

// Layout places a graph. The only error is that of ctx.
func Layout(ctx context.Context, g Graph) (*Picture, error) {
	p := &Picture{Nodes: make([]Point, len(g.Nodes)), Edges: make([]Path, len(g.Edges))}
	left := 0.0
	for _, part := range parts(g) {
		s := newSheet(g, part)
		for _, step := range []func(){s.direct, s.rank, s.connect, s.sort, s.place} {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			step()
		}
		width, height := s.draw(p, left)
		left += width + partSpace
		p.Height = max(p.Height, height)
	}
	p.Width = max(left-partSpace, 0) + 2*margin
	p.Height += 2 * margin
	return p, nil
}

// part is a set of nodes that no edge connects with the others, and their edges, as indexes into the
// graph.
type part struct{ nodes, edges []int32 }

// parts splits a graph. The part of the root comes first, the others follow in the order of their first
// nodes.
func parts(g Graph) []part {
	of := make([]int32, len(g.Nodes))
	for i := range of {
		of[i] = int32(i)
	}
	find := func(i int32) int32 {
		for of[i] != i {
			of[i] = of[of[i]]
			i = of[i]
		}
		return i
	}
	for _, e := range g.Edges {
		of[find(int32(e.From))] = find(int32(e.To))
	}
	var out []part
	number := map[int32]int{}
	add := func(i int32) *part {
		top := find(i)
		at, ok := number[top]
		if !ok {
			at = len(out)
			number[top] = at
			out = append(out, part{})
		}
		return &out[at]
	}
	if g.Root >= 0 && g.Root < len(g.Nodes) {
		add(int32(g.Root))
	}
	for i := range g.Nodes {
		p := add(int32(i))
		p.nodes = append(p.nodes, int32(i))
	}
	for i, e := range g.Edges {
		p := add(int32(e.From))
		p.edges = append(p.edges, int32(i))
	}
	return out
}
