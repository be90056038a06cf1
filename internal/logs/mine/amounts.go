package mine

import (
	"math"
	"slices"
)

// comparison says that one side is equal to another, or at most that, in the rows of a table.
type comparison struct {
	table       *table
	left, right side
	bound       bool
	// liveOnly leaves out the steps of pasts.
	liveOnly bool
	tally
	// rows counts those that are known, below those in which the left side is less, exact those in which both are equal and not 0, and
	// near those within a tenth.
	rows, below, exact, near int
}

func (c *comparison) test(left, right float64) bool {
	return !math.IsInf(left, 0) && !math.IsInf(right, 0) && (left == right || c.bound && left < right)
}

// run counts the rows, and reports whether the comparison is worth a rule.
func (c *comparison) run() bool {
	for row, instance := range c.table.instance {
		left, right := c.left.at(row), c.right.at(row)
		if math.IsNaN(left) || math.IsNaN(right) || c.liveOnly && c.table.past[row] {
			continue
		}
		held := c.test(left, right)
		if c.add(instance, held); c.hopeless() {
			return false
		}
		if held && left < right {
			c.below++
		}
		if c.rows++; held && left != 0 && math.Abs(right-left) <= math.Abs(right)/10 {
			if c.near++; left == right {
				c.exact++
			}
		}
	}
	alike := c.right.second == nil && c.left.first.field == c.right.first.field
	switch {
	case c.grade() == refuted:
		return false
	case !c.bound && c.exact < MinSupport/2:
		return false
	case c.bound && c.right.second != nil && c.exact < c.seen/10:
		return false
	}
	return c.surprises() || alike && c.exact >= max(MinSupport/2, c.rows/10) // a fixed price is no less a limit
}

// surprises reports whether the comparison often fails with the right side of another instance. A bound that instances do not come near
// must fail more often.
func (c *comparison) surprises() bool {
	var known []int
	for row := range c.table.instance {
		if !math.IsNaN(c.left.at(row) + c.right.at(row)) {
			known = append(known, row)
		}
	}
	failed := 0
	for i, row := range known {
		if !c.test(c.left.at(row), c.right.at(known[(i+len(known)/2)%len(known)])) {
			failed++
		}
	}
	share := 10
	if c.near >= max(3, c.seen/50) {
		share = 25
	}
	return failed >= max(beyondChance, len(known)/share, 4*c.broken)
}

// beats reports whether a comparison is better than one that is at least as simple, or nil.
func (c *comparison) beats(other *comparison) bool {
	switch {
	case other == nil:
		return true
	case c.grade() != other.grade():
		return c.grade() > other.grade()
	case c.exact != other.exact:
		return c.exact > other.exact
	}
	return c.near > other.near && c.right.second == nil
}

// best returns the best of an earlier comparison, which may be nil, and those of a left side with the sides that pass a test.
func best(so *comparison, like comparison, sides []side, test func(side) bool) *comparison {
	for _, right := range sides {
		c := like
		if c.right = right; test(right) && c.run() && c.beats(so) {
			so = new(c)
		}
	}
	return so
}

// amounts finds for each amount of an action what it equals, or else what its total never exceeds. It also finds the totals of
// other actions that agree whenever this one happens.
func (s *sample) amounts(a *action) (found []*candidate) {
	equals, totals, singles := map[*field]*comparison{}, map[*field]*comparison{}, map[*field]*comparison{}
	for _, key := range a.keysAndNone() {
		t := s.tableOf(a, key)
		sides := t.sides()
		for _, own := range t.terms {
			if own.action != a {
				continue
			}
			f := own.field
			data := t.terms[slices.IndexFunc(t.terms, func(x *term) bool { return x.root == "data" && x.field == f })]
			// Only a sum has a use for a key. One of the same action makes sense only with the step's own part, as a running total.
			fits := func(r side) bool {
				running := r.second != nil && r.sign > 0 && r.first.root == "data" && r.first.field == r.second.field
				return !r.has(func(x *term) bool { return x == data || x == own || x.action == a && !running }) && (key == nil || r.has(func(x *term) bool { return x.action != nil }))
			}
			equals[f] = best(equals[f], comparison{table: t, left: side{first: data}}, sides, fits)
			singles[f] = best(singles[f], comparison{table: t, left: side{first: data}, bound: true}, sides, fits)
			if s.repeats(a.name) && !f.ordinal {
				totals[f] = best(totals[f], comparison{table: t, left: side{own, data, 1}, bound: true}, sides, fits)
			}
		}
		if key == nil {
			found = t.balances(sides)
		}
	}
	for _, f := range a.fields {
		for _, c := range []*comparison{equals[f], totals[f], singles[f]} { // each says more than the next
			if c != nil {
				if found = append(found, c.candidate(f)); found[len(found)-1].grade() == holds {
					break
				}
			}
		}
	}
	return found
}

// balances finds the sums of other actions that equal something. Each pair of sums is found once.
func (t *table) balances(sides []side) (found []*candidate) {
	var used []*term
	for _, sum := range t.terms {
		if sum.action == nil || sum.action == t.action || slices.Contains(used, sum) {
			continue
		}
		fits := func(r side) bool {
			return !r.has(func(x *term) bool { return x.root == "data" || x.action == sum.action || x.action == t.action })
		}
		if c := best(nil, comparison{table: t, left: side{first: sum}, liveOnly: true}, sides, fits); c != nil && c.exact >= c.rows/2 {
			found, used = append(found, c.candidate(sum.field)), append(append(used, sum), c.right.terms()...)
		}
	}
	return found
}

func (c *comparison) candidate(f *field) *candidate {
	form, operator, says := equalForm, " == ", "the "+plain(f.name)+" of %s equals "+c.right.words()+"."
	switch {
	case c.liveOnly:
		form, says = balanceForm, "at each %s, "+c.left.words()+" equals "+c.right.words()+"."
	case c.left.second != nil && c.below == 0 && c.right.has(func(x *term) bool { return x.root == "data" }):
		says = "the total " + plain(f.name) + " of %s so far equals " + c.right.words() + "."
	case c.left.second != nil:
		form, operator, says = boundForm, " <= ", "the total "+plain(f.name)+" of %s never exceeds "+c.right.words()+"."
	case c.bound:
		form, operator, says = boundForm, " <= ", "the "+plain(f.name)+" of %s never exceeds "+c.right.words()+"."
	}
	r := newCandidate(form, c.table.action, c.table.key, c.tally)
	r.about, r.says, r.Require = f.name, forEach(c.table.key, says), c.left.String()+operator+c.right.String()
	for _, x := range append(c.left.terms(), c.right.terms()...) {
		r.fields, r.totals, r.operands = append(r.fields, x.field), r.totals || x.action != nil, append(r.operands, x.String())
		if x.action != nil {
			r.amounts = append(r.amounts, [2]string{x.action.name, x.field.name})
		}
	}
	slices.Sort(r.operands)
	if b := c.right.first.action; b != nil && c.right.second == nil && c.exact+c.broken >= c.seen && !c.liveOnly {
		r.earlier = []string{b.name}
	}
	return r
}
