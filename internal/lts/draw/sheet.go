package draw

import "slices"

// sheet is the layout of one part while it is made. Its methods run in the order direct, rank, connect,
// sort, place, draw.
type sheet struct {
	graph Graph
	part  part
	root  int32 // -1 for none
	// nodes has the vertex of each node of the part, at the same index as part.nodes. Edges below use these
	// indexes, not those of the graph.
	lines []line
	loops []loop
	// order has the nodes so that each line goes from an earlier to a later one.
	order []int32
	// row is the row of each node. Between two rows of nodes there is a row for labels, so nodes are on
	// even rows.
	row []int32

	vertices []vertex
	rows     [][]int32 // the vertices of each row, from left to right
	// spine has the vertices of the way that is used most. They are placed one below the other.
	spine []int32
}

// line is an edge between two nodes of the part. from is above to: the edge is turned if it runs upwards.
type line struct {
	edge     int32 // in the graph
	from, to int32
	turned   bool
	weight   float64
	// bends are the vertices at which the line passes the rows between its ends; first is the first
	// of them, count their number. A plain line has none.
	first, count int32
	plain        bool
}

// loop is an edge from a node to itself. It is drawn at the right side of the node.
type loop struct {
	edge, node int32
	down       float64 // from the centre of the node to the middle of the loop
}

// vertex is a node, or the bend of a line, on its row.
type vertex struct {
	x           float64
	left, right float64 // how far it reaches from x
	height      float64
	row, pos    int32
	bend        bool
	label       bool // the bend has the label of its line at its right
	up, down    []link
}

// link leads to a vertex of a neighbouring row.
type link struct {
	to     int32
	weight float64
}

// loopWidth is how far the line of a loop leaves its node.
const loopWidth = 16

func newSheet(g Graph, p part) *sheet {
	s := &sheet{graph: g, part: p, root: -1, vertices: make([]vertex, len(p.nodes))}
	index := make(map[int32]int32, len(p.nodes))
	for i, n := range p.nodes {
		index[n] = int32(i)
		size := g.Nodes[n]
		s.vertices[i] = vertex{left: size.Width / 2, right: size.Width / 2, height: size.Height}
		if int(n) == g.Root {
			s.root = int32(i)
		}
	}
	heights := make(map[int32]float64)
	for _, e := range p.edges {
		edge := g.Edges[e]
		from, to := index[int32(edge.From)], index[int32(edge.To)]
		if from != to {
			s.lines = append(s.lines, line{edge: e, from: from, to: to, weight: max(edge.Weight, 0)})
			continue
		}
		v := &s.vertices[from]
		height := max(edge.Height, loopWidth) + 2
		s.loops = append(s.loops, loop{edge: e, node: from, down: heights[from] + height/2})
		heights[from] += height
		v.right = max(v.right, g.Nodes[p.nodes[from]].Width/2+loopWidth+labelSpace+edge.Width)
	}
	for i := range s.loops {
		l := &s.loops[i]
		l.down -= heights[l.node] / 2
		s.vertices[l.node].height = max(s.vertices[l.node].height, heights[l.node])
	}
	return s
}

// heaviestFirst returns the indexes of the lines, the heaviest first. Lines that are alike keep the order of
// their edges.
func (s *sheet) heaviestFirst() []int32 {
	out := make([]int32, len(s.lines))
	for i := range out {
		out[i] = int32(i)
	}
	slices.SortStableFunc(out, func(a, b int32) int {
		switch wa, wb := s.lines[a].weight, s.lines[b].weight; {
		case wa > wb:
			return -1
		case wa < wb:
			return 1
		}
		return 0
	})
	return out
}
