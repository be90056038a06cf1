package draw

import "slices"

// direct turns lines, so that none runs in a circle. Where it must turn one, it turns the lightest. Lines
// to the root are always turned.
func (s *sheet) direct() {
	o := newTopology(s.firstOrder())
	turn := func(l *line) { l.from, l.to, l.turned = l.to, l.from, true }
	byWeight := s.heaviestFirst()
	// Among lines of one weight, those that lead away from the root come first.
	slices.SortStableFunc(byWeight, func(a, b int32) int {
		la, lb := &s.lines[a], &s.lines[b]
		if la.weight != lb.weight {
			return 0
		}
		return back(o, la) - back(o, lb)
	})
	for _, i := range byWeight {
		l := &s.lines[i]
		if l.to == s.root || l.from != s.root && !o.add(l.from, l.to) {
			turn(l)
			if l.from != s.root {
				o.add(l.from, l.to)
			}
		}
	}
	s.order = o.nodes
	if s.root >= 0 { // No line leads to the root, so it can be first.
		at := slices.Index(s.order, s.root)
		copy(s.order[1:at+1], s.order[:at])
		s.order[0] = s.root
	}
}

func back(o *topology, l *line) int {
	if o.at[l.from] < o.at[l.to] {
		return 0
	}
	return 1
}

// firstOrder returns the nodes in the order in which a search finds them that begins at the root and goes
// row by row, along the heaviest lines first.
func (s *sheet) firstOrder() []int32 {
	out := make([][]int32, len(s.vertices))
	for _, i := range s.heaviestFirst() {
		l := s.lines[i]
		out[l.from] = append(out[l.from], l.to)
	}
	seen := make([]bool, len(s.vertices))
	order := make([]int32, 0, len(s.vertices))
	visit := func(n int32) {
		if !seen[n] {
			seen[n] = true
			order = append(order, n)
		}
	}
	next := 0
	search := func(from int32) {
		visit(from)
		for ; next < len(order); next++ {
			for _, to := range out[order[next]] {
				visit(to)
			}
		}
	}
	if s.root >= 0 {
		search(s.root)
	}
	for n := range int32(len(s.vertices)) {
		search(n)
	}
	return order
}

// topology keeps nodes in an order that agrees with all lines that were added, by the method of Pearce and
// Kelly: a line that contradicts the order moves only the nodes between its ends.
type topology struct {
	nodes   []int32 // in their order
	at      []int32 // the place of each node
	in, out [][]int32
	seen    []uint32 // the search that saw a node last
	search  uint32
}

func newTopology(order []int32) *topology {
	n := len(order)
	t := &topology{nodes: order, at: make([]int32, n), in: make([][]int32, n), out: make([][]int32, n), seen: make([]uint32, n)}
	for i, v := range order {
		t.at[v] = int32(i)
	}
	return t
}

// add adds a line, unless it would close a circle.
func (t *topology) add(from, to int32) bool {
	if t.at[from] > t.at[to] {
		after, ok := t.reach(to, t.out, func(n int32) bool { return t.at[n] <= t.at[from] }, from)
		if !ok {
			return false
		}
		before, _ := t.reach(from, t.in, func(n int32) bool { return t.at[n] >= t.at[to] }, -1)
		byPlace := func(a, b int32) int { return int(t.at[a] - t.at[b]) }
		slices.SortFunc(after, byPlace)
		slices.SortFunc(before, byPlace)
		moved := append(before, after...)
		places := make([]int32, len(moved))
		for i, n := range moved {
			places[i] = t.at[n]
		}
		slices.Sort(places)
		for i, n := range moved {
			t.at[n], t.nodes[places[i]] = places[i], n
		}
	}
	t.out[from] = append(t.out[from], to)
	t.in[to] = append(t.in[to], from)
	return true
}

// reach returns the nodes that can be reached from a node through nodes for which within holds. It returns
// false if it finds the node stop.
func (t *topology) reach(from int32, next [][]int32, within func(int32) bool, stop int32) ([]int32, bool) {
	t.search++
	found := []int32{from}
	t.seen[from] = t.search
	for i := 0; i < len(found); i++ {
		for _, n := range next[found[i]] {
			if n == stop {
				return nil, false
			}
			if t.seen[n] != t.search && within(n) {
				t.seen[n] = t.search
				found = append(found, n)
			}
		}
	}
	return found, true
}
