package invariant

import (
	"slices"
)

// maxInTriples bounds the amounts that are tried in bounds with three terms.
const maxInTriples = 16

// numbers returns the major numbers, and only the first of those that are always equal.
func (f *finder) numbers() []*Quantity {
	return where(f.quantities, func(q *Quantity) bool {
		twins := f.derived[q].terms()
		hasTwin := len(twins) == 2 && twins[0].Rank == twins[1].Rank
		return q.Rank == Major && q.Kind != Flag && !hasTwin
	})
}

// suggests reports whether a quantity, or one that always equals it, passes a test.
func (f *finder) suggests(q *Quantity, passes func(*Quantity) bool) bool {
	for twin, c := range f.derived {
		if len(c.terms()) == 2 && slices.Contains(c.terms(), q) && passes(twin) {
			return true
		}
	}
	return passes(q)
}

// findBounds finds the amounts that never exceed others.
func (f *finder) findBounds() {
	pool := f.numbers()
	var pairs []*Invariant
	for _, a := range pool {
		for _, b := range pool {
			if v := f.bound(between(a, atMost, b)); v != nil {
				pairs = append(pairs, v)
			}
		}
	}
	for i := len(pairs) - 1; i >= 0; i-- {
		if pairs[i].question == none && isChained(pairs[i], pairs) {
			pairs = slices.Delete(pairs, i, i+1)
		}
	}
	pairs = where(pairs, func(v *Invariant) bool { return !v.isOfChild() })
	triples := f.triples(pool)
	// A refuted bound asks whether the amounts are the right ones. Another bound of the same amount is the answer.
	pairs = where(pairs, func(v *Invariant) bool { return !v.Refuted || !f.bounded[v.left[0]] })
	f.found = slices.Concat(f.found, pairs, triples)
}

// isChained reports whether two other bounds lead from the left side of a bound to its right side.
func isChained(v *Invariant, all []*Invariant) bool {
	firm := where(all, func(o *Invariant) bool { return o != v && o.Broken == 0 && o.except == nil })
	return slices.ContainsFunc(firm, func(first *Invariant) bool {
		rest := between(first.right[0], atMost, v.right[0])
		return first.left[0] == v.left[0] && slices.ContainsFunc(firm, func(second *Invariant) bool { return second.is(rest) })
	})
}

// triples returns bounds such as "sold plus reserved is at most the stock", and "payments are at most goods plus postage".
func (f *finder) triples(pool []*Quantity) (found []*Invariant) {
	pool = where(pool, func(q *Quantity) bool { return q.Kind == Amount })
	pool = pool[:min(len(pool), maxInTriples)]
	for _, one := range pool {
		for i, a := range pool {
			for _, b := range pool[:i] {
				var claims []claim
				if a.Path == b.Path && one.isOwn() {
					claims = append(claims, sides([]*Quantity{b, a}, atMost, []*Quantity{one}))
				}
				if !f.bounded[one] && f.suggests(one, moves) {
					claims = append(claims, between(one, atMost, b, a))
				}
				for _, c := range claims {
					if v := f.bound(c); v != nil && !c.isOfChild() {
						if len(c.right) == 2 {
							v.question = PaidOnce
						}
						found = append(found, v)
					}
				}
			}
		}
	}
	return found
}

func moves(q *Quantity) bool { return q.Moves && q.Kind == Amount }

func isPaid(q *Quantity) bool { return moves(q) && !q.Returns }

func returns(q *Quantity) bool { return q.Returns && q.Kind == Amount }

// questionOf returns the question that a bound answers by its names, or none.
func (f *finder) questionOf(c claim) Question {
	if len(c.terms()) != 2 {
		return none
	}
	a, b := c.left[0], c.right[0]
	isRefund := f.suggests(a, returns)
	hasPayments := slices.ContainsFunc(f.quantities, isPaid) // they are the better limit, since the total may lack a part
	boundsRefunds := isTotal(b)
	if hasPayments {
		boundsRefunds = f.suggests(b, isPaid)
	}
	switch {
	case isRefund && boundsRefunds:
		return RefundsWithin
	case !isRefund && isTotal(b) && f.suggests(a, moves):
		return PaidOnce
	}
	return none
}

// isInEquation reports whether an equation relates all terms of a claim already.
func (f *finder) isInEquation(c claim) bool {
	for _, equation := range f.derived {
		if c.every(func(q *Quantity) bool { return q.isAmong(equation.terms()) }) {
			return true
		}
	}
	return false
}

// bound returns nil unless a bound holds and means something, or is expected and nearly holds.
func (f *finder) bound(c claim) *Invariant {
	v := &Invariant{claim: c, question: f.questionOf(c)}
	expected := v.question != none
	if !c.makesSense() || f.isInEquation(c) && !expected {
		return nil
	}
	e := f.weigh(c, f.all)
	moving := f.suggests(c.left[0], moves)
	if e.broken.n > 1 && moving { // what is called off may lose its total
		v.except = f.statesOf(where(f.all, func(place int) bool {
			return f.moments[place].CalledOff && sumAt(c.left, place) > sumAt(c.right, place)+epsilon
		}))
		e = f.weigh(c, where(f.all, func(place int) bool { return !slices.Contains(v.except, f.moments[place].State) }))
	}
	v.Broken = e.broken.n
	if e.telling.n == 0 || v.Broken*few > e.telling.n {
		return nil
	}
	reached := e.tight.n >= 3 && (len(e.values) >= 3 || c.right[0].Limit)
	switch {
	case expected:
		v.Refuted = !e.isFirm()
	case !e.isHardlyBroken() || !f.isMeant(c, e, reached):
		return nil
	}
	if len(c.left) == 1 && e.tight.n > 0 && !v.Refuted {
		f.bounded[c.left[0]] = true
	}
	return v
}

// isMeant reports whether a bound that held is more than chance or habit.
func (f *finder) isMeant(c claim, e evidence, reached bool) bool {
	limit := c.right[0]
	if e.live.n < few && !c.every((*Quantity).isOwn) {
		// A column that always equals a sum at rest may follow it in a later transaction.
		follows := f.weigh(sides(c.left, equal, c.right), f.all).isRarelyBroken()
		if follows || !moves(c.left[0]) || !limit.isOwn() {
			return false
		}
	}
	if reached && limit.Limit {
		return true
	}
	isWhole := limit.isOwn() && (limit.Main || limit.Limit)
	isPart := len(c.terms()) == 2 && !c.left[0].Returns && (c.left[0].isOwn() || c.left[0].Main)
	return (reached || isWhole && isPart) && f.brokenByChance(c) >= few
}

// brokenByChance returns how many instances would break a bound if each had the limit of another.
func (f *finder) brokenByChance(c claim) int {
	const rounds = 8
	places := where(f.last, func(place int) bool { return isNonzero(sumAt(c.right, place)) })
	broken := 0
	for round := range rounds {
		for i, place := range places {
			other := places[(i+1+round*len(places)/rounds)%len(places)]
			if sumAt(c.left, place) > sumAt(c.right, other)+epsilon {
				broken++
			}
		}
	}
	return broken / rounds
}

// findSingles finds the children of which an instance has at most one. Where their amounts have a bound, a second one may be a part.
func (f *finder) findSingles() {
	for _, q := range f.quantities {
		isBounded := func(o *Quantity) bool {
			_, derived := f.derived[o]
			return o.Path == q.Path && o.Part == q.Part && (f.bounded[o] || derived)
		}
		if q.Kind != Count || q.Rank != Major {
			continue
		}
		if q.Line || slices.ContainsFunc(f.quantities, isBounded) {
			continue
		}
		c := about(q, single)
		if e := f.weigh(c, f.all); e.live.n >= many && e.isHardlyBroken() {
			f.found = append(f.found, &Invariant{claim: c, Broken: e.broken.n})
		}
	}
}

// findSigns finds the amounts that keep their sign.
func (f *finder) findSigns() {
	for _, q := range f.numbers() {
		if !q.Signed {
			continue
		}
		for _, r := range []relation{notNegative, notPositive} {
			c := about(q, r)
			if e := f.weigh(c, f.all); e.telling.n >= 2*few && e.isHardlyBroken() {
				f.found = append(f.found, &Invariant{claim: c, Broken: e.broken.n})
			}
		}
	}
}
