package mine

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// choice has the best comparison of each grade for one left side.
type choice [holds + 1]*comparison

func (best *choice) offer(c comparison) {
	if c.run() && c.beats(best[c.grade()]) {
		best[c.grade()] = new(c)
	}
}

// offerEach offers a comparison with each right side that passes a test.
func (best *choice) offerEach(c comparison, sides []side, test func(side) bool) {
	for _, c.right = range sides {
		if test(c.right) {
			best.offer(c)
		}
	}
}

// results returns the comparison that holds, and a tighter one that nearly does, since its exceptions may be faults.
func (best *choice) results() (list []*comparison) {
	if best[holds] != nil {
		list = append(list, best[holds])
	}
	if best[nearly] != nil && best[nearly].beats(best[holds]) {
		list = append(list, best[nearly])
	}
	return list
}

// choices has what one amount of an action equals, the level that its total equals, and three limits: of its total, of its total for
// each key, and of itself.
type choices struct{ equal, running, total, keyed, single choice }

// results leaves out a limit that says no more than an equality or an earlier limit that holds.
func (all *choices) results() []*comparison {
	list := append(all.equal.results(), all.running.results()...)
	var tightest *comparison
	for _, c := range slices.Concat(all.total.results(), all.keyed.results(), all.single.results()) {
		if tightest != nil && c.exact <= tightest.exact || c.followsFrom(all.equal[holds]) {
			continue
		}
		list = append(list, c)
		if c.grade() == holds {
			tightest = c
		}
	}
	return list
}

// followsFrom reports whether a limit adds nothing to an equality of the same amount, which may be nil.
func (c *comparison) followsFrom(equal *comparison) bool {
	switch {
	case equal == nil:
		return false
	case c.left.second != nil:
		return c.added == 0
	}
	sharesTerm := equal.right.has(func(x *term) bool { return x.String() == c.right.first.String() })
	return sharesTerm || c.isLoose() || c.right.has(isSum)
}

// amounts finds for each amount of an action what it equals, and what it or its total never exceeds. It also finds the totals of
// other actions that agree whenever this one happens.
func (s *sample) amounts(a *action) (found []*candidate) {
	byField := make([]choices, len(a.fields))
	for _, key := range a.keysAndNone() {
		t := s.tableOf(a, key)
		sides := t.sides()
		for _, data := range t.terms {
			if data.root == "data" {
				t.compare(data, sides, s.repeats(a.name), &byField[slices.Index(a.fields, data.field)])
			}
		}
		if key == nil {
			found = append(t.balances(sides), t.floors()...)
		}
	}
	for i := range byField {
		for _, c := range byField[i].results() {
			found = append(found, c.candidate())
		}
	}
	return found
}

// compare offers the comparisons of one amount of the steps. repeats says whether their action can happen twice.
func (t *table) compare(data *term, sides []side, repeats bool, best *choices) {
	isOther := func(r side) bool { return !r.has(func(x *term) bool { return x == data || x.action == t.action }) }
	// Only a sum has a use for a key.
	fits := func(r side) bool { return isOther(r) && (t.key == nil || r.has(isSum)) }
	best.equal.offerEach(comparison{table: t, left: side{first: data}}, sides, fits)
	if data.field.level {
		return
	}
	best.single.offerEach(comparison{table: t, left: side{first: data}, bound: true}, sides, func(r side) bool { return fits(r) && r.isLimit() })
	own := t.ownSum(data.field)
	if own == nil || !repeats {
		return
	}
	total := side{own, data, 1}
	isOfStep := func(r side) bool { return r.second == nil && r.first.root == "data" && r.first != data }
	best.running.offerEach(comparison{table: t, left: total}, sides, isOfStep)
	limits := &best.total
	if t.key != nil {
		limits = &best.keyed
	}
	limits.offerEach(comparison{table: t, left: total, bound: true}, sides, func(r side) bool {
		isRunning := slices.ContainsFunc(best.running.results(), func(c *comparison) bool { return isOfStep(r) && c.right.first.field == r.first.field })
		// A limit of the whole total is one of each part too.
		whole := best.total[holds]
		isImplied := t.key != nil && whole != nil && !r.has(isSum) && r.String() == whole.right.String()
		return isOther(r) && r.isLimit() && !isRunning && !isImplied
	})
}

// isLimit reports whether a side reads as a limit: one amount, or one amount with a sum.
func (s side) isLimit() bool { return s.second == nil || s.second.action != nil }

// floors finds the amounts with both signs whose total keeps one sign, as that of charges and refunds in one ledger does.
func (t *table) floors() (found []*candidate) {
	for _, data := range t.terms {
		own := t.ownSum(data.field)
		if data.root != "data" || data.negated || own == nil {
			continue
		}
		total := side{own, data, 1}
		for _, sign := range signs[2:] {
			var held tally
			for row, instance := range t.instance {
				if !sign.test(data.values[row]) && !math.IsNaN(total.at(row)) {
					held.add(instance, sign.test(total.at(row)))
				}
			}
			if held.grade() == refuted {
				continue
			}
			c := newCandidate(boundForm, t.action, nil, held)
			c.about = data.field.name
			c.fields = []*field{data.field}
			c.totals = true
			c.Require = total.String() + " " + sign.operator + " 0"
			c.says = "The total " + data.noun() + " of %s so far is " + sign.words + "."
			found = append(found, c)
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
		var best choice
		best.offerEach(comparison{table: t, left: side{first: sum}, liveOnly: true}, sides, fits)
		if c := cmp.Or(best[holds], best[nearly]); c != nil && c.exact >= c.rows/2 {
			found = append(found, c.candidate())
			used = append(append(used, sum), c.right.terms()...)
		}
	}
	return found
}

// carryForward rewrites the rule of a running total, so that it compares a step only with the one before. With the sum, one wrong
// total would make every later step deviate too. Existing rows have no order, and so need the sum.
func (c *comparison) carryForward(r *candidate) {
	a, added, total := c.table.action, c.left.second, c.right.first
	if slices.ContainsFunc(a.instances, func(in *instance) bool { return in.adopted }) {
		return
	}
	operator, words := "+", "plus"
	if added.negated != total.negated {
		operator, words = "-", "minus"
	}
	r.Require = fmt.Sprintf("%s == (%s > 0 ? %s : 0) %s %s", total, path("count", a.name), path("last", a.name, r.about), operator, added)
	r.says = forEach(c.table.key, "the "+plain(r.about)+" of %s is the one before it, or else 0, "+words+" its "+plain(added.field.name)+".")
}

func (c *comparison) candidate() *candidate {
	noun := c.left.first.noun()
	form, operator, says := equalForm, " == ", "the "+noun+" of %s equals "+c.right.words()+"."
	switch {
	case c.liveOnly:
		form, says = balanceForm, "at each %s, "+c.left.words()+" equals "+c.right.words()+"."
	case c.left.second != nil && !c.bound:
		says = "the total " + noun + " of %s so far equals " + c.right.words() + "."
	case c.left.second != nil:
		form, operator, says = boundForm, " <= ", "the total "+noun+" of %s never exceeds "+c.right.words()+"."
	case c.bound:
		form, operator, says = boundForm, " <= ", "the "+noun+" of %s never exceeds "+c.right.words()+"."
	}
	r := newCandidate(form, c.table.action, c.table.key, c.tally)
	r.about, r.says, r.Require = c.left.first.field.name, forEach(c.table.key, says), c.left.String()+operator+c.right.String()
	for _, x := range append(c.left.terms(), c.right.terms()...) {
		r.fields, r.totals, r.operands = append(r.fields, x.field), r.totals || x.action != nil, append(r.operands, x.String())
		if x.action != nil {
			r.amounts = append(r.amounts, [2]string{x.action.name, x.field.name})
		}
	}
	slices.Sort(r.operands)
	r.loose = c.isLoose()
	if c.left.second != nil && !c.bound {
		r.about = c.right.first.field.name
		c.carryForward(r)
	}
	if b := c.right.first.action; b != nil && c.right.second == nil && c.exact+c.broken >= c.seen && !c.liveOnly {
		r.earlier = []string{b.name}
	}
	return r
}
