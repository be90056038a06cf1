package guess

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/schema"
)

// A stored row is one version of it.
type stored struct {
	values     schema.Row
	key, state string
	// found is set if the row was in the sample, and whole if it was or if its insertion was seen. Other rows may have unseen children.
	found, whole bool
	// measured is set once the version is among the measurements of single rows.
	measured bool
}

// A family is a row with the rows below it that count.
type family struct {
	head  *stored
	state string
	below map[*Node][]*stored
}

// A place names rows of a node by the values of some columns.
type place struct {
	node   *Node
	values string
}

// A world is the sample while the watched changes are applied to it.
type world struct {
	*Plan
	byKey map[place]*stored
	// For the link of a child and its values, down has the rows of the child, and up those of its parent.
	down, up map[place][]*stored
	// touched has the keys of the instances that the present transaction concerns, in order, and isTouched finds them.
	touched   []place
	isTouched map[place]bool
}

// replay measures each instance of the sample, and again after each transaction that concerns it.
func (p *Plan) replay(watch schema.Watch) {
	w := &world{Plan: p, byKey: map[place]*stored{}, down: map[place][]*stored{}, up: map[place][]*stored{}, isTouched: map[place]bool{}}
	for _, n := range p.Nodes {
		for _, row := range watch.Rows[n.Table] {
			w.put(n, &stored{values: row, found: true, whole: true})
		}
	}
	w.measure(false)
	for _, commit := range watch.Commits {
		for _, c := range commit {
			if n := p.nodeOf(c.Table); n != nil {
				w.apply(n, c)
			}
		}
		w.measure(true)
	}
}

func (w *world) apply(n *Node, c schema.Change) {
	next := &stored{values: c.After, whole: c.Before == nil}
	for _, row := range []schema.Row{c.Before, c.After} {
		key := place{n, identity(n.Table, row)}
		old := w.byKey[key]
		if old == nil {
			continue
		}
		next.found = old.found
		next.whole = old.whole
		w.touch(n, old)
		w.index(n, old, func(rows []*stored) []*stored { return without(rows, []*stored{old}) })
		delete(w.byKey, key)
	}
	if c.After != nil {
		w.put(n, next)
	}
}

func (w *world) put(n *Node, r *stored) {
	r.state = n.state.of(r.values)
	r.key = identity(n.Table, r.values)
	w.byKey[place{n, r.key}] = r
	w.index(n, r, func(rows []*stored) []*stored { return append(rows, r) })
	w.touch(n, r)
}

// index edits each list in which a row stands.
func (w *world) index(n *Node, r *stored, edit func([]*stored) []*stored) {
	if at := (place{n, n.leads(r.values)}); at.values != "" {
		w.down[at] = edit(w.down[at])
	}
	for _, child := range w.children(n) {
		if at := (place{child, valuesOf(r.values, child.targets)}); at.values != "" {
			w.up[at] = edit(w.up[at])
		}
	}
}

// touch notes the instances to which a row belongs.
func (w *world) touch(n *Node, r *stored) {
	if key := (place{n, r.key}); n.HasInstances() && !w.isTouched[key] {
		w.isTouched[key] = true
		w.touched = append(w.touched, key)
	}
	for _, parent := range w.up[place{n, n.leads(r.values)}] {
		w.touch(n.Parent, parent)
	}
}

// measure ends a transaction.
func (w *world) measure(watched bool) {
	for _, key := range w.touched {
		n := key.node
		id := n.Name + "-" + key.values
		head := w.byKey[key]
		if head == nil || !n.measured.hasRoom(id) {
			continue
		}
		f := &family{head: head, state: head.state, below: map[*Node][]*stored{}}
		if !w.gather(f, n, head) {
			continue
		}
		if n.journal != nil {
			f.state = n.lastEntry(f.below[n.journal.node])
		}
		n.measured.take(id, f, watched)
		for child, rows := range f.below {
			if child.HasInstances() || child.measured == nil || child.owner() != n {
				continue
			}
			for _, r := range rows {
				if !r.measured && child.measured.hasRoom(id) {
					r.measured = true
					child.measured.take(id, &family{head: r}, true) // a single row has no moments between transactions
				}
			}
		}
	}
	w.touched = nil
	w.isTouched = map[place]bool{}
}

// gather adds the rows below a row to a family, as the conditions of mappingText.way select them. It reports whether all are known.
func (w *world) gather(f *family, n *Node, r *stored) bool {
	for _, child := range w.children(n) {
		for _, c := range w.down[place{child, valuesOf(r.values, child.targets)}] {
			if child.isDeleted(c.values) || c.values[child.version] != r.values[child.version] {
				continue
			}
			f.below[child] = append(f.below[child], c)
			if !slices.Contains(child.fates.ended, c.state) && !w.gather(f, child, c) {
				return false
			}
		}
	}
	return r.whole
}

// lastEntry returns the state that a table of transitions gives a row.
func (n *Node) lastEntry(entries []*stored) string {
	if len(entries) == 0 {
		return unmarked
	}
	return n.state.of(slices.MaxFunc(entries, func(a, b *stored) int { return n.journal.compare(a.values, b.values) }).values)
}
