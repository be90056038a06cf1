package draw

import (
	"cmp"
	"slices"
)

// sortWork bounds the links that are looked at to find an order with few crossings.
const sortWork = 2_000_000

// sort orders the vertices of each row so that few lines cross.
func (s *sheet) sort() {
	s.firstRows()
	links := 1
	for i := range s.vertices {
		links += len(s.vertices[i].down)
	}
	best, crossings := s.copyRows(), s.crossings()
	rounds := min(24, sortWork/(4*links)+2)
	for round, idle := 0, 0; round < rounds && crossings > 0 && idle < 6; round++ {
		s.sweep(round%2 == 0)
		s.swap()
		if now := s.crossings(); now < crossings {
			best, crossings, idle = s.copyRows(), now, 0
		} else {
			idle++
		}
	}
	s.rows = best
	s.number()
}

// firstRows fills the rows in the order in which a search finds the vertices that follows the heaviest lines
// first.
func (s *sheet) firstRows() {
	rows := int32(0)
	for i := range s.vertices {
		rows = max(rows, s.vertices[i].row+1)
	}
	s.rows = make([][]int32, rows)
	seen := make([]bool, len(s.vertices))
	var stack []int32
	for _, n := range s.order {
		for stack = append(stack, n); len(stack) > 0; {
			v := stack[len(stack)-1]
			stack = stack[:len(stack)-1]
			if seen[v] {
				continue
			}
			seen[v] = true
			row := s.vertices[v].row
			s.rows[row] = append(s.rows[row], v)
			down := slices.Clone(s.vertices[v].down)
			slices.SortStableFunc(down, func(a, b link) int { return cmp.Compare(a.weight, b.weight) })
			for _, l := range down {
				stack = append(stack, l.to)
			}
		}
	}
	s.number()
}

func (s *sheet) copyRows() [][]int32 {
	out := make([][]int32, len(s.rows))
	for i, row := range s.rows {
		out[i] = slices.Clone(row)
	}
	return out
}

// number sets the place of each vertex in its row.
func (s *sheet) number() {
	for _, row := range s.rows {
		for i, v := range row {
			s.vertices[v].pos = int32(i)
		}
	}
}

// sweep goes through the rows and puts each vertex at the mean place of its neighbours on the row before.
// Vertices without such neighbours keep their places.
func (s *sheet) sweep(down bool) {
	type wish struct {
		v  int32
		at float64
	}
	var wishes []wish
	for i := range s.rows {
		row := s.rows[i]
		if !down {
			row = s.rows[len(s.rows)-1-i]
		}
		wishes = wishes[:0]
		for _, v := range row {
			links := s.vertices[v].up
			if !down {
				links = s.vertices[v].down
			}
			sum := 0.0
			for _, l := range links {
				sum += float64(s.vertices[l.to].pos)
			}
			if len(links) > 0 {
				wishes = append(wishes, wish{v, sum / float64(len(links))})
			}
		}
		slices.SortStableFunc(wishes, func(a, b wish) int { return cmp.Compare(a.at, b.at) })
		next := 0
		for at, v := range row {
			links := s.vertices[v].up
			if !down {
				links = s.vertices[v].down
			}
			if len(links) > 0 {
				row[at] = wishes[next].v
				next++
			}
		}
		for at, v := range row {
			s.vertices[v].pos = int32(at)
		}
	}
}

// swap exchanges neighbours of a row as long as that removes crossings.
func (s *sheet) swap() {
	for _, row := range s.rows {
		for again := 3; again > 0; again-- {
			better := false
			for i := 1; i < len(row); i++ {
				a, b := row[i-1], row[i]
				va, vb := &s.vertices[a], &s.vertices[b]
				now := s.crossed(va.up, vb.up) + s.crossed(va.down, vb.down)
				if now > 0 && s.crossed(vb.up, va.up)+s.crossed(vb.down, va.down) < now {
					row[i-1], row[i] = b, a
					va.pos, vb.pos = vb.pos, va.pos
					better = true
				}
			}
			if !better {
				break
			}
		}
	}
}

// crossed returns how many links of a cross links of b while a is left of b.
func (s *sheet) crossed(a, b []link) int {
	if len(a)*len(b) > 10_000 {
		return 0 // too much work, and the sweeps order such vertices well
	}
	n := 0
	for _, la := range a {
		for _, lb := range b {
			if s.vertices[la.to].pos > s.vertices[lb.to].pos {
				n++
			}
		}
	}
	return n
}

// crossings counts all crossings between neighbouring rows.
func (s *sheet) crossings() int {
	total := 0
	var ends []int32
	var tree []int32 // a Fenwick tree of the ends that were passed
	for i, row := range s.rows[:max(len(s.rows)-1, 0)] {
		size := len(s.rows[i+1])
		tree = append(tree[:0], make([]int32, size+1)...)
		passed := 0
		for _, v := range row {
			ends = ends[:0]
			for _, l := range s.vertices[v].down {
				ends = append(ends, s.vertices[l.to].pos)
			}
			for _, end := range ends {
				total += passed
				for j := int(end) + 1; j > 0; j -= j & -j {
					total -= int(tree[j])
				}
			}
			for _, end := range ends {
				passed++
				for j := int(end) + 1; j <= size; j += j & -j {
					tree[j]++
				}
			}
		}
	}
	return total
}
