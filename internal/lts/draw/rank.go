package draw

import (
	"cmp"
	"slices"
)

// rank gives each node a row. Each line leads to a later row, and heavy lines are short.
func (s *sheet) rank() {
	row := make([]int32, len(s.vertices))
	in, out := make([][]int32, len(row)), make([][]int32, len(row))
	for i, l := range s.lines {
		out[l.from] = append(out[l.from], int32(i))
		in[l.to] = append(in[l.to], int32(i))
	}
	for _, n := range s.order {
		for _, i := range in[n] {
			row[n] = max(row[n], row[s.lines[i].from]+1)
		}
	}
	// A node may move between the last node above it and the first one below it. It goes to where its heavier
	// lines are.
	const rounds = 8
	for moved := rounds; moved > 0; moved-- {
		still := true
		for i := len(s.order) - 1; i >= 0; i-- {
			n := s.order[i]
			if n == s.root || len(out[n]) == 0 {
				continue
			}
			low, high, pull := int32(0), int32(1<<30), 0.0
			for _, i := range in[n] {
				low = max(low, row[s.lines[i].from]+1)
				pull -= s.lines[i].weight + 1
			}
			for _, i := range out[n] {
				high = min(high, row[s.lines[i].to]-1)
				pull += s.lines[i].weight + 1
			}
			to := low
			if pull > 0 {
				to = high
			}
			if row[n] != to {
				row[n], still = to, false
			}
		}
		if still {
			break
		}
	}
	used := slices.Clone(row)
	slices.Sort(used)
	used = slices.Compact(used)
	for n := range row {
		at, _ := slices.BinarySearch(used, row[n])
		row[n] = int32(at) * 2
	}
	s.row = row
}

// connect adds the bends of the lines, and links each vertex to its neighbours on the rows above and below.
func (s *sheet) connect() {
	s.choosePlain()
	for n := range s.row {
		s.vertices[n].row = s.row[n]
	}
	for i := range s.lines {
		l := &s.lines[i]
		if l.plain {
			continue
		}
		top, bottom := s.row[l.from], s.row[l.to]
		label := top + (bottom-top)/4*2 + 1 // the row of labels nearest to the middle
		l.first, l.count = int32(len(s.vertices)), bottom-top-1
		for row := top + 1; row < bottom; row++ {
			v := vertex{row: row, bend: true, left: lineSpace / 2, right: lineSpace / 2}
			if e := s.graph.Edges[l.edge]; row == label && e.Width > 0 {
				v.label, v.right, v.height = true, max(v.right, labelSpace+e.Width), e.Height
			}
			s.vertices = append(s.vertices, v)
		}
		before := l.from
		for v := l.first; v < l.first+l.count; v++ {
			s.link(before, v, l.weight)
			before = v
		}
		s.link(before, l.to, l.weight)
	}
	s.findSpine()
}

// link connects two vertices of neighbouring rows. A line pulls its bends into one column more than it pulls
// the nodes at its ends.
func (s *sheet) link(up, down int32, weight float64) {
	w := 1 + weight
	if s.vertices[up].bend {
		w *= 2
	}
	if s.vertices[down].bend {
		w *= 2
	}
	s.vertices[up].down = append(s.vertices[up].down, link{down, w})
	s.vertices[down].up = append(s.vertices[down].up, link{up, w})
}

// choosePlain makes the longest lines plain until the others have at most maxBends bends.
func (s *sheet) choosePlain() {
	length := func(l line) int32 { return s.row[l.to] - s.row[l.from] - 1 }
	order := make([]int32, len(s.lines))
	bends := 0
	for i, l := range s.lines {
		order[i] = int32(i)
		bends += int(length(l))
	}
	if bends <= maxBends {
		return
	}
	slices.SortStableFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(length(s.lines[b]), length(s.lines[a])), cmp.Compare(s.lines[a].weight, s.lines[b].weight))
	})
	for _, i := range order {
		if bends <= maxBends {
			return
		}
		s.lines[i].plain = true
		bends -= int(length(s.lines[i]))
	}
}

// findSpine follows the heaviest line from the root, or from the first node, to the end. Of equal lines it
// takes the shortest.
func (s *sheet) findSpine() {
	heaviest := make([]int32, len(s.row))
	for n := range heaviest {
		heaviest[n] = -1
	}
	for i, l := range s.lines {
		if l.plain || l.turned {
			continue
		}
		best := heaviest[l.from]
		if best < 0 || l.weight > s.lines[best].weight || l.weight == s.lines[best].weight && l.count < s.lines[best].count {
			heaviest[l.from] = int32(i)
		}
	}
	for n := s.order[0]; ; {
		s.spine = append(s.spine, n)
		if heaviest[n] < 0 {
			return
		}
		l := s.lines[heaviest[n]]
		for v := l.first; v < l.first+l.count; v++ {
			s.spine = append(s.spine, v)
		}
		n = l.to
	}
}
