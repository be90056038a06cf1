package invariant

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

// maxPaired bounds the quantities whose sums are tried, and maxIdle the columns that an equation waits for.
const maxPaired, maxIdle = 40, 4

// findEquations finds those that always hold. One faulty instance hides an equation from a search, so parts are searched too.
func (f *finder) findEquations() {
	const parts = 3
	scopes := [][]int{f.all}
	for part := range parts {
		scopes = append(scopes, where(f.all, func(place int) bool { return f.moments[place].Instance%parts == part }))
	}
	for _, places := range scopes {
		f.solve(places, Remote, func(q *Quantity, c claim) bool {
			e := f.weigh(c, f.all)
			if !e.isRarelyBroken() || !e.showsEquation(c) {
				return false
			}
			if e.live.n < few && !c.every((*Quantity).isOwn) {
				return false
			}
			f.derived[q] = c
			if !c.isOfChild() {
				f.found = append(f.found, &Invariant{claim: c, Broken: e.broken.n, idle: f.idleFor(c)})
			}
			return true
		})
	}
}

// showsEquation reports whether an equation held with too many different values for chance.
func (e evidence) showsEquation(c claim) bool {
	switch terms := len(c.terms()); {
	case len(c.right) == 0 || e.telling.n < few:
		return false
	case terms > 2:
		return len(e.values) >= 3*terms
	case c.every(func(q *Quantity) bool { return q.Main && q.Kind == Amount }): // a shop may have one price
		return true
	case slices.ContainsFunc(c.terms(), func(q *Quantity) bool { return q.Limit }): // all rows may have the same limit
		return e.live.n >= 2*few
	}
	return len(e.values) >= 3
}

// idleFor returns the columns, such as a discount that nobody got, that may belong in the equation of a total.
func (f *finder) idleFor(c claim) []*Quantity {
	hasTotal := slices.ContainsFunc(c.terms(), isTotal)
	if c.relation != equal || !hasTotal {
		return nil
	}
	return f.idle[:min(len(f.idle), maxIdle)]
}

// A combination is a sum and difference of quantities. Its print is a linear hash of its values, so prints add up as the values do.
type combination struct {
	plus, minus []*Quantity
	print       uint64
}

func (c combination) and(other combination) combination {
	return combination{slices.Concat(c.plus, other.plus), slices.Concat(c.minus, other.minus), c.print + other.print}
}

func printOf(q *Quantity, places []int) (print uint64) {
	weights := rand.NewPCG(1, 2)
	for _, place := range places {
		print += weights.Uint64() * uint64(int64(math.Round(q.Values[place]/epsilon)))
	}
	return print
}

// A basis has quantities of which none follows from the others.
type basis struct {
	singles []combination
	// short has the combinations of up to two quantities, and byPrint finds them.
	short   []combination
	byPrint map[uint64][]combination
}

func (b *basis) add(q *Quantity, print uint64) {
	both := []combination{{plus: []*Quantity{q}, print: print}, {minus: []*Quantity{q}, print: -print}}
	added := slices.Clone(both)
	if q.Kind == Amount && len(b.singles) < 2*maxPaired {
		for _, earlier := range b.singles {
			added = append(added, earlier.and(both[0]), earlier.and(both[1]))
		}
		b.singles = append(b.singles, both...)
	}
	for _, c := range added {
		b.short = append(b.short, c)
		b.byPrint[c.print] = append(b.byPrint[c.print], c)
	}
}

// explain returns the shortest equation for a quantity: with up to four others, or five within a row.
func (b *basis) explain(q *Quantity, print uint64) (best claim, found bool) {
	heads := []combination{{}}
	if q.isOwn() {
		heads = append(heads, b.singles...)
	}
	for _, head := range heads {
		for _, middle := range b.short {
			for _, tail := range b.byPrint[print-head.print-middle.print] {
				sum := head.and(middle).and(tail)
				c := sides(append(sum.minus, q), equal, sum.plus)
				if len(c.right) > 0 && len(c.right) <= len(c.left) {
					c.left, c.right = c.right, c.left
				}
				if c.makesSense() && (!found || len(c.terms()) < len(best.terms())) {
					best = c
					found = true
				}
			}
		}
	}
	return best, found
}

// solve offers the equations that hold at some moments. None follows from the others, or from those that always hold.
func (f *finder) solve(places []int, lowest Rank, accept func(*Quantity, claim) bool) {
	pool := where(f.quantities, func(q *Quantity) bool { return q.Kind != Flag && q.Rank <= lowest })
	places = where(places, func(place int) bool { return !math.IsNaN(sumAt(pool, place)) })
	b := basis{short: []combination{{}}, byPrint: map[uint64][]combination{}}
	byPrint := map[uint64][]*Quantity{}
	known := slices.Collect(maps.Values(f.derived))
	for _, q := range pool {
		print := printOf(q, places)
		isTwin := slices.ContainsFunc(byPrint[print], q.overlaps)
		byPrint[print] = append(byPrint[print], q)
		_, isDerived := f.derived[q]
		if print == 0 || isTwin || isDerived {
			continue
		}
		c, found := b.explain(q, print)
		if !found && q.Inexact && q != pool[0] { // prints know no rounding, so the likeliest equation is tried
			c = between(pool[0], equal, q)
			found = c.makesSense()
		}
		if found && !slices.ContainsFunc(known, c.restates) && accept(q, c) {
			known = append(known, c)
			continue
		}
		b.add(q, print)
	}
}

// restates reports whether an equation only splits the sums of another one, or leaves out a term that was 0.
func (c claim) restates(other claim) bool {
	isSplit := func(q *Quantity) bool { return q.Part != "" }
	splits := slices.ContainsFunc(c.terms(), isSplit) || len(c.terms()) > 2
	return splits && c.every(func(q *Quantity) bool { return slices.ContainsFunc(other.terms(), q.overlaps) })
}
