package draw

import (
	"cmp"
	"math"
	"slices"
)

// band is where a row lies.
type band struct{ top, bottom float64 }

func (b band) middle() float64 { return (b.top + b.bottom) / 2 }

// draw writes the places of the part into p, to the right of left. It returns the size of the part.
func (s *sheet) draw(p *Picture, left float64) (width, height float64) {
	low, high := math.Inf(1), math.Inf(-1)
	for i := range s.vertices {
		v := &s.vertices[i]
		low, high = min(low, v.x-v.left), max(high, v.x+v.right)
	}
	for i := range s.vertices {
		s.vertices[i].x += left + margin - low
	}
	bands := s.bands()
	for i, n := range s.part.nodes {
		v := &s.vertices[i]
		p.Nodes[n] = Point{v.x, bands[v.row].middle()}
	}
	ports := s.ports()
	for i, l := range s.lines {
		path := &p.Edges[l.edge]
		*path = s.path(l, ports[i], bands)
		if l.turned {
			slices.Reverse(path.Points)
		}
	}
	for _, l := range s.loops {
		p.Edges[l.edge] = s.loopPath(l, bands)
	}
	return high - low, bands[len(bands)-1].bottom - margin
}

// bands returns where the rows lie. Rows between which lines run far to the side are further apart.
func (s *sheet) bands() []band {
	out := make([]band, len(s.rows))
	y := float64(margin)
	for i, row := range s.rows {
		height, aside := 0.0, 0.0
		for _, v := range row {
			height = max(height, s.vertices[v].height)
			for _, l := range s.vertices[v].down {
				aside = max(aside, math.Abs(s.vertices[l.to].x-s.vertices[v].x))
			}
		}
		out[i] = band{y, y + height}
		y += height + min(max(rowSpace, aside/12), 3*rowSpace)
	}
	return out
}

// ends are the x at which a line leaves its upper and reaches its lower node.
type ends struct{ from, to float64 }

// ports spreads the ends of the lines over the edges of their boxes, in the order in which the lines run.
func (s *sheet) ports() []ends {
	type port struct {
		line   int32
		toward float64 // the x to which the line runs from here
	}
	above, below := make([][]port, len(s.row)), make([][]port, len(s.row))
	for i, l := range s.lines {
		down, up := l.to, l.from
		if l.count > 0 {
			down, up = l.first, l.first+l.count-1
		}
		below[l.from] = append(below[l.from], port{int32(i), s.vertices[down].x})
		above[l.to] = append(above[l.to], port{int32(i), s.vertices[up].x})
	}
	out := make([]ends, len(s.lines))
	p := spacer{}
	spread := func(n int, ports []port, set func(line int32, x float64)) {
		slices.SortStableFunc(ports, func(a, b port) int { return cmp.Compare(a.toward, b.toward) })
		x, half := s.vertices[n].x, s.graph.Nodes[s.part.nodes[n]].Width/2
		half -= min(8, half/2)
		distance := min(10, 2*half/float64(max(len(ports)-1, 1)))
		p.reset()
		for i, at := range ports {
			space := distance
			if i == 0 {
				space = 0
			}
			weight := s.lines[at.line].weight + 1
			if math.Abs(at.toward-x) < 1 {
				weight *= 1e6 // The other ends make room for a line that runs straight down.
			}
			p.add(min(max(at.toward, x-half), x+half), weight, space)
		}
		places := p.solve()
		if len(places) == 0 {
			return
		}
		// The spaces may have moved the outer ends past the box.
		limit := x + half
		for i := len(places) - 1; i >= 0 && places[i] > limit; i-- {
			places[i] = limit
			limit -= distance
		}
		limit = x - half
		for i := 0; i < len(places) && places[i] < limit; i++ {
			places[i] = limit
			limit += distance
		}
		for i, at := range ports {
			set(at.line, min(max(places[i], x-half), x+half))
		}
	}
	for n := range s.row {
		spread(n, below[n], func(line int32, x float64) { out[line].from = x })
		spread(n, above[n], func(line int32, x float64) { out[line].to = x })
	}
	return out
}

// path returns the line from its upper to its lower end. It passes rows vertically, and bends between them.
func (s *sheet) path(l line, e ends, bands []band) Path {
	edge := s.graph.Edges[l.edge]
	top, bottom := bands[s.row[l.from]], bands[s.row[l.to]]
	begin := Point{e.from, top.middle() + s.graph.Nodes[s.part.nodes[l.from]].Height/2}
	end := Point{e.to, bottom.middle() - s.graph.Nodes[s.part.nodes[l.to]].Height/2}
	if l.plain {
		third := Point{(end.X - begin.X) / 3, (end.Y - begin.Y) / 3}
		return Path{Plain: true, Label: Point{(begin.X + end.X) / 2, (begin.Y + end.Y) / 2}, Points: []Point{
			begin, {begin.X + third.X, begin.Y + third.Y}, {end.X - third.X, end.Y - third.Y}, end}}
	}
	var out Path
	knots := []Point{begin, {begin.X, top.bottom}}
	for i := l.first; i < l.first+l.count; i++ {
		v := &s.vertices[i]
		b := bands[v.row]
		knots = append(knots, Point{v.x, b.top}, Point{v.x, b.bottom})
		if v.label {
			out.Label = Point{v.x + labelSpace + edge.Width/2, b.middle()}
		}
	}
	out.Points = curve(append(knots, Point{end.X, bottom.top}, end))
	return out
}

// curve joins points, which lie one below the other, by curves that never run past the x of their ends: the
// slopes are those of Fritsch and Butland.
func curve(knots []Point) []Point {
	knots = slices.CompactFunc(knots, func(a, b Point) bool { return math.Abs(a.Y-b.Y) < 0.01 })
	slope := make([]float64, len(knots)) // of x by y
	for i := 1; i < len(knots)-1; i++ {
		a, b, c := knots[i-1], knots[i], knots[i+1]
		up, down := (b.X-a.X)/(b.Y-a.Y), (c.X-b.X)/(c.Y-b.Y)
		if up*down > 0 {
			slope[i] = 2 * up * down / (up + down)
		}
	}
	out := []Point{knots[0]}
	for i := 1; i < len(knots); i++ {
		a, b := knots[i-1], knots[i]
		third := (b.Y - a.Y) / 3
		out = append(out, Point{a.X + slope[i-1]*third, a.Y + third}, Point{b.X - slope[i]*third, b.Y - third}, b)
	}
	return out
}

func (s *sheet) loopPath(l loop, bands []band) Path {
	edge, node := s.graph.Edges[l.edge], s.graph.Nodes[s.part.nodes[l.node]]
	v := &s.vertices[l.node]
	x, middle := v.x+node.Width/2, bands[v.row].middle()
	y := middle + l.down
	const up = loopWidth / 3.0
	onBox := func(y float64) float64 { return min(max(y, middle-node.Height/2), middle+node.Height/2) }
	return Path{
		Points: []Point{{x, onBox(y - up)}, {x + loopWidth*4/3, y - 2*up}, {x + loopWidth*4/3, y + 2*up}, {x, onBox(y + up)}},
		Label:  Point{x + loopWidth + labelSpace + edge.Width/2, y},
	}
}
