package guess

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spexio/spex/internal/ingest/schema"
)

// A rule earns its place by a fault that it catches and the other rules miss. The faults are made by damaging watched instances, in
// the ways in which applications fail: a write is lost, repeated, wrong or late, or a state is entered too early.

// A check reports whether a rule is broken by a transaction. before is nil for a new instance.
type check func(before, now *family) bool

// A damage is the rest of an instance's life after a fault.
type damage struct {
	// kind is the same for the same fault in other instances.
	kind string
	// before is the last family that is right, or nil.
	before *family
	rest   []*family
}

// delay returns how many transactions pass before a check is broken, or -1.
func (d damage) delay(c check) int {
	before := d.before
	for i, now := range d.rest {
		if c(before, now) {
			return i
		}
		before = now
	}
	return -1
}

func (d damage) breaks(c check) bool { return d.delay(c) >= 0 }

// earners returns the places of the checks that are worth a rule, sorted. The first so many are taken in any case. The others are
// taken while one catches a third of the damages of some kind that are still missed, so that no lucky catch counts. Of two that
// catch as many kinds, the one that catches sooner is taken: it is nearer to the cause.
func earners(checks []check, given int, damages []damage) (kept []int) {
	sizes := map[string]int{}
	for _, d := range damages {
		sizes[d.kind]++
	}
	for i, c := range checks[:given] {
		kept = append(kept, i)
		damages = slices.DeleteFunc(damages, func(d damage) bool { return d.breaks(c) })
	}
	catches := make([][]int, len(checks))
	delays := make([]int, len(checks))
	for i := given; i < len(checks); i++ {
		for j, d := range damages {
			if delay := d.delay(checks[i]); delay >= 0 {
				catches[i] = append(catches[i], j)
				delays[i] += delay
			}
		}
	}
	caught := make([]bool, len(damages))
	gain := func(i int) (kinds int) {
		news := map[string]int{}
		for _, j := range catches[i] {
			if !caught[j] {
				news[damages[j].kind]++
			}
		}
		for kind, count := range news {
			if 3*count >= sizes[kind] {
				kinds++
			}
		}
		return kinds
	}
	for {
		best, most := 0, 0
		for i := range checks {
			kinds := gain(i)
			isSooner := kinds == most && delays[i] < delays[best]
			if kinds > most || isSooner {
				best, most = i, kinds
			}
		}
		if most == 0 {
			slices.Sort(kept)
			return kept
		}
		kept = append(kept, best)
		for _, j := range catches[best] {
			caught[j] = true
		}
	}
}

// At most maxLives are damaged, with ofOneShape that go the same way. None has more than maxLength transactions.
const maxLives, ofOneShape, maxLength = 24, 3, 30

// lives returns those of some instances that break no check: the newest, which the watch has seen from their beginning.
func (s *measurements) lives(checks []check) (lives [][]*family) {
	shapes := map[string]int{}
	for _, id := range slices.Backward(s.ids) {
		var life []*family
		shape := ""
		for _, m := range s.taken[id] {
			life = append(life, m.family)
			shape += fmt.Sprintln(m.State, len(m.family.below))
		}
		if len(lives) == maxLives || len(life) > maxLength || shapes[shape] == ofOneShape {
			continue
		}
		if !slices.ContainsFunc(checks, damage{rest: life}.breaks) {
			shapes[shape]++
			lives = append(lives, life)
		}
	}
	return lives
}

// amountsThatMatter returns the columns in which a wrong number is worth an alarm. In a child, the other amounts are details.
func (n *Node) amountsThatMatter() (columns []string) {
	for _, m := range n.measures {
		isCounter := !m.major && len(n.seen.changesOf(m.columns[0])) >= few
		isOfChild := n.isTaken(m) || quantityWords.in(m.name())
		isMoney := m.major || m.isCharge()
		isAmount := isMoney && (n.Parent == nil || isOfChild)
		matters := !m.product && (isCounter || isAmount)
		if m.main || matters {
			columns = append(columns, m.columns...)
		}
	}
	return sortedSet(columns)
}

// A vandal damages the instances of a node.
type vandal struct {
	*Node
	// nodes has the node and those below it, and amounts has their amountsThatMatter.
	nodes   []*Node
	amounts map[*Node][]string
	// marks has the columns that go together with the state.
	marks   []string
	usage   usage
	damages []damage
}

func (p *Plan) damages(n *Node, u usage, lives [][]*family) []damage {
	v := &vandal{Node: n, usage: u, amounts: map[*Node][]string{}}
	v.nodes = where(p.Nodes, func(o *Node) bool { return o == n || o.isBelow(n) && !o.passage })
	for _, o := range v.nodes {
		v.amounts[o] = o.amountsThatMatter()
	}
	for _, a := range n.flags() {
		v.marks = append(v.marks, a.column)
	}
	for _, life := range lives {
		var before *family
		for i, now := range life {
			for _, o := range v.nodes {
				v.damageRows(o, before, life[i:])
			}
			v.damageState(before, life[i:])
			if before != nil {
				v.misplace(life, i)
			}
			before = now
		}
	}
	return v.damages
}

// add notes a damage that alters each of some families.
func (v *vandal) add(kind string, before *family, rest []*family, alter func(*family)) {
	d := damage{kind: kind, before: before}
	for _, f := range rest {
		altered := &family{head: f.head, state: f.state, below: maps.Clone(f.below)}
		alter(altered)
		d.rest = append(d.rest, altered)
	}
	v.damages = append(v.damages, d)
}

// damageRows damages one row of a node: in the first of some transactions if that has written it, and in a transaction after that one.
func (v *vandal) damageRows(n *Node, before *family, rest []*family) {
	now := rest[0]
	rows := v.rowsOf(now, n)
	if len(rows) == 0 {
		return
	}
	written := without(rows, v.rowsOf(before, n))
	if len(written) > 0 {
		rows = written
	}
	row := rows[len(rows)-1]
	kind := func(words ...any) string { return fmt.Sprintln(n.Name, row.state, now.state, words) }
	for _, column := range v.amounts[n] {
		for _, factor := range []float64{0.5, 100} {
			wrong := v.edit(n, row.key, func(values schema.Row) { setNumber(values, column, factor*(numberIn(values, column)+1)) })
			v.add(kind("edited", column, factor), now, rest, wrong)
			if len(written) > 0 {
				v.add(kind("wrong", column, factor), before, rest, wrong)
			}
		}
	}
	if a := n.fixedKind(); a != nil && n == v.Node {
		v.add(kind("edited", a.column), now, rest, v.edit(n, row.key, func(values schema.Row) { values[a.column] += " else" }))
	}
	if n != v.Node {
		v.add(kind("deleted"), now, rest, v.replace(n, row.key, nil))
		v.add(kind("twice"), now, rest[:1], func(f *family) { v.insertCopy(f, n, row) })
	}
	if len(written) == 0 || before == nil {
		return
	}
	old := v.find(before, n, row.key)
	if n != v.Node {
		v.add(kind("lost"), before, rest, v.replace(n, row.key, old))
	}
	columns := v.amounts[n]
	if n == v.Node {
		isLost := func(column string) bool { return before.state != now.state || state(v.sides).has(column) }
		columns = slices.Concat(columns, where(v.marks, isLost))
	}
	for _, column := range columns {
		if old != nil && old.values[column] != row.values[column] {
			v.add(kind("lost", column), before, rest, v.edit(n, row.key, func(values schema.Row) { copyValue(values, old.values, column) }))
		}
	}
}

// damageState loses the change of state of the first of some transactions. After that transaction, it lets each change that the
// transitions allow come without its rows.
func (v *vandal) damageState(before *family, rest []*family) {
	now := rest[0]
	right := rest[min(1, len(rest)-1)].state
	if before != nil && before.state != now.state {
		v.add(fmt.Sprintln("stalled", before.state, now.state), before, []*family{now}, func(f *family) { f.head, f.state = before.head, before.state })
	}
	for _, next := range v.usage.next(now.state) {
		v.add(fmt.Sprintln("entered", now.state, next, right), now, []*family{now}, func(f *family) {
			v.edit(v.Node, now.head.key, func(values schema.Row) { v.stamp(values, move{now.state, next}) })(f)
			f.state = next
		})
	}
}

// stamp sets the marks that an update with a change of state has set.
func (v *vandal) stamp(values schema.Row, m move) {
	for _, u := range v.seen.updates {
		if (move{v.state.of(u.Before), v.state.of(u.After)}) != m {
			continue
		}
		for _, column := range v.marks {
			if u.Before[column] != u.After[column] {
				copyValue(values, u.After, column)
			}
		}
		return
	}
}

// misplace lets a transaction of a life happen too early, again, and backwards. Where amounts have both signs, it also happens with
// the wrong ones.
func (v *vandal) misplace(life []*family, at int) {
	before, now := life[at-1], life[at]
	kind := func(words ...any) string { return fmt.Sprintln(before.state, now.state, words) }
	for i, other := range life {
		if i >= at || other.state != before.state {
			v.add(kind("moved", other.state, i < at), other, []*family{other}, func(f *family) { v.reapply(f, before, now, 1) })
		}
	}
	if before.state == now.state {
		v.add(kind("undone"), now, []*family{before}, func(*family) {})
	}
	if slices.ContainsFunc(v.nodes, func(n *Node) bool { return n.main() != nil && n.hasBothSigns(n.main()) }) {
		v.add(kind("negated"), before, []*family{before}, func(f *family) { v.reapply(f, before, now, -1) })
	}
}

// reapply adds to a family what a transaction has added to another, with a sign.
func (v *vandal) reapply(f, before, now *family, sign float64) {
	for _, n := range v.nodes {
		for _, row := range without(v.rowsOf(now, n), v.rowsOf(before, n)) {
			old := v.find(before, n, row.key)
			if old == nil {
				row = v.insertCopy(f, n, row)
				old = &stored{}
			}
			v.edit(n, row.key, func(values schema.Row) {
				for _, column := range n.numbers {
					had := numberIn(values, column)
					if old.values == nil {
						had = 0
					}
					setNumber(values, column, had+sign*(numberIn(row.values, column)-numberIn(old.values, column)))
				}
			})(f)
		}
	}
}

// rowsOf takes nil for a family without rows.
func (v *vandal) rowsOf(f *family, n *Node) []*stored {
	switch {
	case f == nil:
		return nil
	case n == v.Node:
		return []*stored{f.head}
	}
	return f.below[n]
}

func (v *vandal) find(f *family, n *Node, key string) *stored {
	for _, row := range v.rowsOf(f, n) {
		if row.key == key {
			return row
		}
	}
	return nil
}

// replace returns what puts a row in the place of the one with a key. nil removes that.
func (v *vandal) replace(n *Node, key string, row *stored) func(*family) {
	return func(f *family) {
		if n == v.Node {
			f.head = row
			return
		}
		f.below[n] = where(f.below[n], func(r *stored) bool { return r.key != key })
		if row != nil {
			f.below[n] = append(f.below[n], row)
		}
	}
}

// edit returns what changes the values of the row with a key.
func (v *vandal) edit(n *Node, key string, change func(schema.Row)) func(*family) {
	return func(f *family) {
		row := v.find(f, n, key)
		if row == nil {
			return
		}
		edited := *row
		edited.values = maps.Clone(row.values)
		change(edited.values)
		v.replace(n, key, &edited)(f)
	}
}

func (v *vandal) insertCopy(f *family, n *Node, row *stored) *stored {
	twin := *row
	twin.key += " again"
	v.replace(n, twin.key, &twin)(f)
	return &twin
}

func setNumber(row schema.Row, column string, number float64) {
	if number != numberIn(row, column) {
		row[column] = strconv.FormatFloat(number, 'f', -1, 64)
	}
}

func copyValue(to, from schema.Row, column string) {
	delete(to, column)
	if value, present := from[column]; present {
		to[column] = value
	}
}
