package invariant

import (
	"math"
	"slices"
)

// epsilon covers the errors of floating point, and rounding those of an application that rounds to cents.
const epsilon, rounding = 1e-6, 0.05

type relation uint8

const (
	equal relation = iota
	atMost
	// The others are about one quantity.
	zero
	nonzero
	single
	notNegative
	notPositive
)

// A claim relates the sum of some quantities to that of others.
type claim struct {
	relation    relation
	left, right []*Quantity
	// tolerance, unless it is 0, is by how much the sides may differ.
	tolerance float64
}

func about(q *Quantity, r relation) claim { return claim{relation: r, left: []*Quantity{q}} }

func between(a *Quantity, r relation, b ...*Quantity) claim { return sides([]*Quantity{a}, r, b) }

func sides(left []*Quantity, r relation, right []*Quantity) claim {
	return claim{relation: r, left: left, right: right}
}

func (c claim) terms() []*Quantity { return slices.Concat(c.left, c.right) }

func (c claim) every(passes func(*Quantity) bool) bool {
	return !slices.ContainsFunc(c.terms(), func(q *Quantity) bool { return !passes(q) })
}

func (c claim) is(other claim) bool {
	return c.relation == other.relation && slices.Equal(c.left, other.left) && slices.Equal(c.right, other.right)
}

// makesSense reports whether a comparison counts no row twice, and compares a count only with one amount of other rows.
func (c claim) makesSense() bool {
	terms := c.terms()
	for i, q := range terms {
		if slices.ContainsFunc(terms[:i], q.overlaps) {
			return false
		}
	}
	if c.every(func(q *Quantity) bool { return q.Kind == Amount }) {
		return true
	}
	return len(terms) == 2 && terms[0].Kind != terms[1].Kind && terms[0].Path != terms[1].Path
}

// isOfChild reports whether a comparison is a matter of each child by itself.
func (c claim) isOfChild() bool {
	first := c.left[0]
	return !first.isOwn() && c.every(func(q *Quantity) bool { return q.Scope == first.Scope && q.Part == first.Part })
}

func (c claim) slack() float64 {
	if c.tolerance > 0 {
		return c.tolerance
	}
	if len(c.right) == 0 || c.every(func(q *Quantity) bool { return !q.Inexact }) {
		return epsilon
	}
	return rounding
}

func isNonzero(value float64) bool { return math.Abs(value) > epsilon }

func sumAt(terms []*Quantity, place int) (sum float64) {
	for _, q := range terms {
		sum += q.Values[place]
	}
	return sum
}

// holdsAt is false if a value is unknown.
func (c claim) holdsAt(place int) bool {
	return c.relation.holds(sumAt(c.left, place)-sumAt(c.right, place), c.slack())
}

// holds takes by how much the left side exceeds the right.
func (r relation) holds(excess, slack float64) bool {
	switch r {
	case equal, zero:
		return math.Abs(excess) <= slack
	case nonzero:
		return math.Abs(excess) > slack
	case single:
		return excess <= 1
	case notNegative:
		return excess >= -slack
	}
	return excess <= slack
}

// instances counts those of some moments, which must come in their order.
type instances struct{ n, last int }

func (c *instances) add(m Moment) {
	if c.last != m.Instance {
		c.last = m.Instance
		c.n++
	}
}

// evidence is what some moments say about a claim.
type evidence struct {
	seen, watched, broken instances
	// telling has the instances in which it held with a left side other than 0, and live those in which that was watched.
	telling, live instances
	// met has those in which both sides were equal, and tight those in which no term was 0 then.
	met, tight instances
	// values has the first of the different values at which both sides were equal.
	values []float64
}

// maxValues bounds evidence.values.
const maxValues = 24

// weigh gives up when more than a fifth of all instances break the claim.
func (f *finder) weigh(c claim, places []int) (e evidence) {
	slack := c.slack()
	terms := c.terms()
	for _, place := range places {
		m := f.moments[place]
		left := sumAt(c.left, place)
		excess := left - sumAt(c.right, place)
		if math.IsNaN(excess) {
			continue
		}
		e.seen.add(m)
		if m.Watched {
			e.watched.add(m)
		}
		if !c.relation.holds(excess, slack) {
			e.broken.add(m)
			if len(c.right) > 0 && e.broken.n > 1+len(f.last)/5 {
				return evidence{broken: e.broken}
			}
			continue
		}
		if !isNonzero(left) {
			continue
		}
		e.telling.add(m)
		if m.Watched {
			e.live.add(m)
		}
		if math.Abs(excess) > slack {
			continue
		}
		e.met.add(m)
		if len(e.values) < maxValues && !slices.Contains(e.values, left) {
			e.values = append(e.values, left)
		}
		if !slices.ContainsFunc(terms, func(q *Quantity) bool { return !isNonzero(q.Values[place]) }) {
			e.tight.add(m)
		}
	}
	return e
}

// few instances show that an application does a thing as a rule, and many that it does not do the opposite.
const few, many = 5, 30

// isRarelyBroken reports whether the exceptions of a comparison are more likely faults than a rare way.
func (e evidence) isRarelyBroken() bool {
	return e.broken.n*100 <= e.seen.n && e.broken.n*many <= e.telling.n
}

// isFirm is more lenient, for the claims that a person expects.
func (e evidence) isFirm() bool { return e.broken.n <= max(1, e.seen.n/50) }

// isHardlyBroken is stricter, for the claims that hold by chance more easily.
func (e evidence) isHardlyBroken() bool { return e.broken.n*1000 <= e.seen.n }
