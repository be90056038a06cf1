// Package invariant finds what was true of the rows of an instance after every transaction: equal amounts, bounds, and values that a
// state has or lacks. It knows neither tables nor names. Its caller measures quantities, and says what their names suggest.
//
// Each invariant that holds by chance will raise false alarms. So an equation needs several different values, a bound must be reached
// or be broken by the values of other instances, and a state must have had enough instances to show what it lacks.
//
// Existing rows are at rest. They can refute any invariant, but they do not show what holds between the transactions of one request.
// So they support only the invariants within a row, and the bounds of money that moves.
package invariant

import (
	"math"
	"slices"
	"strings"
)

// A Moment is an instance after a transaction, or as it was found.
type Moment struct {
	// Instance is a positive number. The moments of an instance stand together, in their order.
	Instance int
	State    string
	// Watched is set after a transaction, Shipped in a state such as shipped, and CalledOff in one such as cancelled.
	Watched, Shipped, CalledOff bool
}

// Kind says what the values of a Quantity are.
type Kind uint8

// An Amount is a column or a sum, a Count is a number of child rows, and a Flag is 0 or 1.
const (
	Amount Kind = iota
	Count
	Flag
)

// Rank says in which invariants a Quantity may stand. The more quantities are tried, the more invariants hold by chance.
type Rank uint8

const (
	// Major quantities stand in any invariant.
	Major Rank = iota
	// Minor quantities stand in equations.
	Minor
	// Remote quantities stand in equations that hold in every state.
	Remote
	// Unwanted quantities are counts that a state may require to be 0.
	Unwanted
)

// A Quantity is a number that an instance has at each moment.
type Quantity struct {
	Kind Kind
	Rank Rank
	// Values has an element for each moment, which is NaN if it is unknown.
	Values []float64

	// Name is for the names of rules. Says is a noun for an amount, a plural for a count, and a clause for a flag, as Denies is.
	Name, Says, Denies string
	// A rule reads Plus, and subtracts Minus unless that is empty. For a flag, they are its condition and the opposite.
	Plus, Minus string

	// Path leads from the instance to the table of its rows, with a slash after each table. It is empty for the instance's own row.
	Path string
	// Scope is the same for quantities whose relations are checked further down, for each child by itself.
	Scope string
	// Family is the same for the quantities of one column. They may count the same rows, unless each has another Part.
	Family, Part string

	// Main is set for the chief amount or count of its table, Moves for those of payments, and Returns for money that goes back.
	Main, Moves, Returns bool
	// Limit is set if its name says that it is a maximum, Signed if it may be negative although each row passes its own checks, and
	// Inexact if it is subject to rounding.
	Limit, Signed, Inexact bool
	// Line is set for rows that come and go as the items of a cart do, and Money for an amount that is no number of things.
	Line, Money bool
	// Charge is set for money such as postage or a discount, which is no total.
	Charge bool
	// Sorts is set for a code that never changes, and for the number of rows of one kind unless they move money.
	Sorts bool
	// Mark is set for a flag that says whether a column is set.
	Mark bool
	// Stamp is set for a flag that says whether a time is set, and Failed for rows that were declined or called off.
	Stamp, Failed bool
}

func (q *Quantity) isOwn() bool { return q.Path == "" }

func (q *Quantity) overlaps(other *Quantity) bool {
	disjoint := q.Part != "" && other.Part != "" && q.Part != other.Part
	return q.Family == other.Family && !disjoint
}

// isAmong also finds a column in its product.
func (q *Quantity) isAmong(others []*Quantity) bool {
	return slices.Contains(others, q) || q.isOwn() && slices.ContainsFunc(others, q.overlaps)
}

// isWithin reports whether a quantity never counted more than another one of the same rows.
func (q *Quantity) isWithin(other *Quantity) bool {
	if q == other || q.isOwn() || !q.overlaps(other) {
		return q == other
	}
	for i, value := range q.Values {
		if value < 0 || value > other.Values[i]+epsilon {
			return false
		}
	}
	return true
}

// isKin reports whether the rows of one quantity lead to those of the other.
func (q *Quantity) isKin(other *Quantity) bool {
	return strings.HasPrefix(q.Path, other.Path) || strings.HasPrefix(other.Path, q.Path)
}

// An Invariant is a claim with the moments at which it applies.
type Invariant struct {
	claim
	// also has further claims that apply at the same moments.
	also []claim
	// question is the one that a bound may answer.
	question Question
	// It applies in states, outside except, and while guard is not 0. Each of them may be nil.
	states, except []string
	guard          *Quantity
	// Entry, unless it is empty, is a state. The claim then applies only to the step into that state.
	Entry string
	// idle has columns that were always 0. Nobody knows their part in an equation, so it applies only while they are.
	idle []*Quantity
	// Broken counts the instances that break it. Refuted is set if they are too many, although the names suggest it.
	Broken  int
	Refuted bool
	// IsShownWrong is set if an existing instance refutes it.
	IsShownWrong bool
	// Habit is set if a rare but correct way is likelier to break it than a fault is.
	Habit bool
	// Closing is set if it asks for a column that the last step of an instance sets, such as an end time.
	Closing bool
}

// Quantities returns all that it reads.
func (v *Invariant) Quantities() []*Quantity {
	all := slices.Concat(v.terms(), v.idle)
	for _, c := range v.also {
		all = append(all, c.terms()...)
	}
	if v.guard != nil {
		all = append(all, v.guard)
	}
	return all
}

// Compares reports whether it holds, and relates a quantity to another amount.
func (v *Invariant) Compares(q *Quantity) bool {
	return len(v.right) > 0 && !v.Refuted && slices.Contains(v.terms(), q)
}

// IsBrokenBy reports whether a transaction breaks it, which has led from one state to another, and to some values.
func (v *Invariant) IsBrokenBy(from, state string, value func(*Quantity) float64) bool {
	isSet := func(q *Quantity) bool { return isNonzero(value(q)) }
	switch {
	case v.Entry != "" && (state != v.Entry || from == state):
	case v.states != nil && !slices.Contains(v.states, state), slices.Contains(v.except, state):
	case v.guard != nil && !isSet(v.guard), slices.ContainsFunc(v.idle, isSet):
	default:
		excess := 0.0
		for _, q := range v.left {
			excess += value(q)
		}
		for _, q := range v.right {
			excess -= value(q)
		}
		return !math.IsNaN(excess) && !v.relation.holds(excess, v.slack())
	}
	return false
}

// A finder gathers invariants.
type finder struct {
	moments []Moment
	// all has the places of all moments, and last those of the last moment of each instance.
	all, last  []int
	quantities []*Quantity
	// derived has the equation that always gives a quantity from earlier ones.
	derived map[*Quantity]claim
	// bounded has the quantities that have a bound which they reach.
	bounded map[*Quantity]bool
	idle    []*Quantity
	found   []*Invariant
}

// Find returns the answers to the questions that apply to some moments, and their invariants, those that say most first. Of equal
// quantities, it prefers the earlier one. What some states require of one quantity is an invariant for each state: see Join.
func Find(moments []Moment, quantities []*Quantity) ([]Answer, []*Invariant) {
	f := &finder{moments: moments, derived: map[*Quantity]claim{}, bounded: map[*Quantity]bool{}}
	for i, m := range moments {
		f.all = append(f.all, i)
		if i+1 == len(moments) || moments[i+1].Instance != m.Instance {
			f.last = append(f.last, i)
		}
	}
	hasPayments := slices.ContainsFunc(quantities, func(q *Quantity) bool { return isPaid(q) && !q.isOwn() })
	for _, q := range quantities {
		if hasPayments && q.isOwn() && isPaid(q) { // such a column only follows the rows
			q.Moves, q.Money = false, false
		}
		isTwin := func(earlier *Quantity) bool { return q.overlaps(earlier) && slices.Equal(q.Values, earlier.Values) }
		switch {
		case slices.ContainsFunc(f.quantities, isTwin):
		case slices.ContainsFunc(q.Values, isNonzero):
			f.quantities = append(f.quantities, q)
		case q.isOwn() && q.Kind == Amount && q.Rank == Major:
			f.idle = append(f.idle, q)
		}
	}
	f.findEquations()
	f.findBounds()
	f.findConditional()
	f.findSingles()
	f.findSigns()
	found := where(f.found, func(v *Invariant) bool { return !slices.ContainsFunc(f.found, v.followsFrom) })
	found = f.sparingLines(found)
	slices.SortStableFunc(found, func(a, b *Invariant) int { return b.weight() - a.weight() })
	answers := f.answers(found, quantities)
	var all []*Invariant
	for _, a := range answers {
		if a.Invariant != nil {
			f.holdAgainstExisting(a.Invariant)
			all = append(all, a.Invariant)
			found = slices.DeleteFunc(found, a.Invariant.replaces)
		}
	}
	for _, v := range found {
		for _, part := range v.byState() {
			part.Closing = len(part.states) == 1 && f.isClosing(part.claim, part.states[0])
			part.Habit = f.isHabit(part)
			f.holdAgainstExisting(part)
			all = append(all, part)
		}
	}
	return answers, all
}

// sparingLines lets an instance that was called off lose its lines. A job may clear them away long after any watch.
func (f *finder) sparingLines(found []*Invariant) (kept []*Invariant) {
	calledOff := f.statesOf(where(f.all, func(place int) bool { return f.moments[place].CalledOff }))
	for _, v := range found {
		needed := v.right
		if v.relation == equal || v.relation == nonzero {
			needed = v.terms()
		}
		switch {
		case !slices.ContainsFunc(needed, func(q *Quantity) bool { return q.Line }):
		case v.states == nil:
			v.except = calledOff
		default:
			v.states = where(v.states, func(state string) bool { return !slices.Contains(calledOff, state) })
			if v.states == nil {
				continue
			}
		}
		kept = append(kept, v)
	}
	return kept
}

// followsFrom reports whether another invariant says the same of more rows, in all states of this one.
func (v *Invariant) followsFrom(o *Invariant) bool {
	sameShape := o.relation == v.relation && len(o.left) == len(v.left) && len(o.right) == len(v.right)
	isFirm := o.Broken == 0 && o.except == nil
	lacking := slices.ContainsFunc(v.states, func(state string) bool { return !slices.Contains(o.states, state) })
	covers := o.guard == v.guard && (o.states == nil || v.states != nil && !lacking)
	if o == v || !sameShape {
		return false
	}
	if !isFirm || !covers {
		return false
	}
	switch v.relation {
	case atMost, zero, single:
		return slices.EqualFunc(v.left, o.left, (*Quantity).isWithin) && slices.EqualFunc(o.right, v.right, (*Quantity).isWithin)
	case nonzero:
		return o.left[0].isWithin(v.left[0])
	}
	return false
}

// weight puts the comparisons first, and among them those of chief amounts and of money that moves.
func (v *Invariant) weight() (weight int) {
	if len(v.right) == 0 {
		return 0
	}
	for _, counts := range []bool{true, v.every(func(q *Quantity) bool { return q.Main }), slices.ContainsFunc(v.terms(), moves)} {
		if counts {
			weight++
		}
	}
	return weight
}

// where returns the elements of a list that pass a test.
func where[T any](list []T, passes func(T) bool) (found []T) {
	for _, element := range list {
		if passes(element) {
			found = append(found, element)
		}
	}
	return found
}
