package draw

import (
	"math"
	"slices"
)

// placeRounds is how often all rows are placed anew.
const placeRounds = 12

// fixed is the weight of a vertex that stays where it is.
const fixed = 1e12

// place gives each vertex its x. Vertices are near to their neighbours on the other rows, in the order of
// their rows and without overlapping. The spine is a straight line at 0.
func (s *sheet) place() {
	onSpine := make([]bool, len(s.vertices))
	for _, v := range s.spine {
		onSpine[v] = true
	}
	for _, row := range s.rows {
		x := 0.0
		for i, v := range row {
			if i > 0 {
				x += s.space(row[i-1], v)
			}
			s.vertices[v].x = x
		}
		shift := x / 2
		for _, v := range row {
			if onSpine[v] {
				shift = s.vertices[v].x
			}
		}
		for _, v := range row {
			s.vertices[v].x -= shift
		}
	}
	p := spacer{}
	arrange := func(row []int32, up, down bool) {
		p.reset()
		for i, v := range row {
			v := &s.vertices[v]
			at, weight := v.x, 1e-3
			if onSpine[row[i]] {
				at, weight = 0, fixed
			} else if mean, w := s.mean(v, up, down); w > 0 {
				at, weight = mean, w
			}
			space := 0.0
			if i > 0 {
				space = s.space(row[i-1], row[i])
			}
			p.add(at, weight, space)
		}
		for i, x := range p.solve() {
			s.vertices[row[i]].x = x
		}
	}
	for range placeRounds {
		for _, row := range s.rows {
			arrange(row, true, false)
		}
		for _, row := range slices.Backward(s.rows) {
			arrange(row, false, true)
		}
	}
	for range 4 {
		for _, row := range s.rows {
			arrange(row, true, true)
		}
	}
	s.straighten(onSpine)
}

// space returns the least distance between the x of two neighbours of a row.
func (s *sheet) space(a, b int32) float64 {
	left, right := &s.vertices[a], &s.vertices[b]
	between := float64(nodeSpace)
	if left.bend || right.bend {
		between = lineSpace
	}
	return left.right + between + right.left
}

func (s *sheet) mean(v *vertex, up, down bool) (at, weight float64) {
	sum := func(links []link) {
		for _, l := range links {
			at += s.vertices[l.to].x * l.weight
			weight += l.weight
		}
	}
	if up {
		sum(v.up)
	}
	if down {
		sum(v.down)
	}
	return at / weight, weight
}

// straighten moves the bends of each line to one x, as far as their neighbours leave room.
func (s *sheet) straighten(onSpine []bool) {
	for _, i := range s.heaviestFirst() {
		l := s.lines[i]
		for first := l.first; first < l.first+l.count; {
			low, high := s.room(first)
			last := first + 1
			for ; last < l.first+l.count && !onSpine[first]; last++ {
				a, b := s.room(last)
				if max(a, low) > min(b, high) {
					break
				}
				low, high = max(a, low), min(b, high)
			}
			if last > first+1 {
				x := 0.0
				for v := first; v < last; v++ {
					x += s.vertices[v].x
				}
				x = min(max(x/float64(last-first), low), high)
				for v := first; v < last; v++ {
					s.vertices[v].x = x
				}
			}
			first = last
		}
	}
}

// room returns between which x a vertex may move while its neighbours stay.
func (s *sheet) room(v int32) (low, high float64) {
	low, high = math.Inf(-1), math.Inf(1)
	row, pos := s.rows[s.vertices[v].row], s.vertices[v].pos
	if pos > 0 {
		low = s.vertices[row[pos-1]].x + s.space(row[pos-1], v)
	}
	if int(pos) < len(row)-1 {
		high = s.vertices[row[pos+1]].x - s.space(v, row[pos+1])
	}
	return low, high
}

// spacer puts things on a line, in their order and with the least spaces between them, as near to where they
// want to be as that allows: the weighted sum of squared distances is the least possible one.
type spacer struct {
	offsets []float64
	blocks  []block
	out     []float64
}

// block is a run of things that touch each other.
type block struct {
	at, weight float64
	count      int
}

func (p *spacer) reset() { p.offsets, p.blocks = p.offsets[:0], p.blocks[:0] }

// add adds a thing that wants to be at a place, with the least distance to the thing before it.
func (p *spacer) add(at, weight, distance float64) {
	offset := distance
	if n := len(p.offsets); n > 0 {
		offset += p.offsets[n-1]
	}
	p.offsets = append(p.offsets, offset)
	b := block{at - offset, weight, 1}
	for n := len(p.blocks); n > 0 && p.blocks[n-1].at >= b.at; n = len(p.blocks) {
		before := p.blocks[n-1]
		weight := before.weight + b.weight
		b = block{before.at + (b.at-before.at)*(b.weight/weight), weight, before.count + b.count}
		p.blocks = p.blocks[:n-1]
	}
	p.blocks = append(p.blocks, b)
}

// solve returns the places. They are valid until the next call.
func (p *spacer) solve() []float64 {
	p.out = p.out[:0]
	for _, b := range p.blocks {
		for range b.count {
			p.out = append(p.out, b.at+p.offsets[len(p.out)])
		}
	}
	return p.out
}
