package mine

import (
	"math"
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
	// whole counts the exact rows in which no term of the right side is 0.
	whole int
	// added counts the rows in which a total on the left has earlier steps, and addedNear those of them that are near.
	added, addedNear int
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
		isAdded := c.left.second != nil && c.left.first.values[row] != 0
		if isAdded {
			c.added++
		}
		if c.rows++; held && left != 0 && math.Abs(right-left) <= math.Abs(right)/10 {
			if isAdded {
				c.addedNear++
			}
			if c.near++; left == right {
				c.exact++
				if !c.right.has(func(x *term) bool { return x.values[row] == 0 }) {
					c.whole++
				}
			}
		}
	}
	alike := c.right.second == nil && c.left.first.field == c.right.first.field
	switch {
	case c.grade() == refuted:
		return false
	case c.left.second != nil && !c.justifiesTotal(alike):
		return false
	case c.bound && c.left.second == nil && c.below == 0: // an equality says more
		return false
	case c.bound && !alike && c.right.has(isSum) && c.near == 0: // it would surprise only where the sum is still 0
		return false
	case !c.bound && c.exact < MinSupport/2:
		return false
	case c.bound && c.right.second != nil && c.whole < max(fewCases, c.seen/10):
		return false
	}
	return c.surprises() || alike && c.exact >= max(MinSupport/2, c.rows/10) // a fixed price is no less a limit
}

// justifiesTotal reports whether the total on the left means something. alike says whether the right side is of the same field.
func (c *comparison) justifiesTotal(alike bool) bool {
	onlyOwnSumHasKey := c.table.key != nil && !c.right.has(isSum)
	if !c.bound || onlyOwnSumHasKey {
		return c.addedNear >= max(1, c.added/50)
	}
	// The sum of some prices stays below the value of an order too, but does not come near it.
	return alike || c.addedNear >= c.added/50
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

// grade allows the one exception that candidate.grade allows.
func (c *comparison) grade() grade {
	if c.broken == 1 && c.tally.grade() == nearly && !c.isLoose() {
		return holds
	}
	return c.tally.grade()
}

// isLoose reports whether the comparison is a balance, or a limit of one field by another that is seldom reached.
func (c *comparison) isLoose() bool {
	return c.liveOnly || c.bound && c.exact < c.seen/10 && c.left.first.field != c.right.first.field
}

// beats reports whether a comparison is tighter than one that is at least as simple, or nil.
func (c *comparison) beats(other *comparison) bool {
	switch {
	case other == nil:
		return true
	case c.exact != other.exact:
		return c.exact > other.exact
	}
	return c.near > other.near && c.right.second == nil
}
