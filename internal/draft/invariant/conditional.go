package invariant

import (
	"math"
	"slices"
)

// surprise is the least evidence for what a condition requires or excludes: chance must explain it less than once in e^surprise.
const surprise = 5

// A condition selects moments: by a state, or by a quantity that is not 0.
type condition struct {
	state  string
	guard  *Quantity
	places []int
	// said has the claims that it requires so far.
	said []claim
}

// A trait is a claim about one quantity, with the shares of all instances that ever break it, and that do so at their last moment.
type trait struct {
	claim
	ever, finally float64
}

func (f *finder) statesOf(places []int) (states []string) {
	for _, place := range places {
		if state := f.moments[place].State; !slices.Contains(states, state) {
			states = append(states, state)
		}
	}
	slices.Sort(states)
	return states
}

// conditions returns the states, and then the flags and the children that the state does not tell.
func (f *finder) conditions() (all []*condition) {
	if states := f.statesOf(f.all); len(states) > 1 {
		for _, state := range states {
			all = append(all, &condition{state: state, places: where(f.all, func(place int) bool { return f.moments[place].State == state })})
		}
	}
	for _, q := range f.quantities {
		if q.Kind != Flag && !(q.Kind == Count && q.Main) {
			continue
		}
		places := where(f.all, func(place int) bool { return isNonzero(q.Values[place]) })
		states := f.statesOf(places)
		inStates := where(f.all, func(place int) bool { return slices.Contains(states, f.moments[place].State) })
		if len(inStates) > len(places) {
			all = append(all, &condition{guard: q, places: places})
		}
	}
	return all
}

// traits returns the claims about single quantities that do not always hold.
func (f *finder) traits() (all []trait) {
	for _, q := range f.quantities {
		var relations []relation
		switch {
		case q.Rank == Unwanted:
			relations = []relation{zero}
		case q.Rank != Major, f.onlySorts(q):
		case q.Kind != Amount:
			relations = []relation{zero, nonzero}
		case q.isOwn() && slices.Min(q.Values) < 0:
			relations = []relation{zero, notNegative, notPositive}
		case q.isOwn():
			relations = []relation{zero, nonzero}
		case q.Signed:
			relations = []relation{zero}
		}
		for _, r := range relations {
			c := about(q, r)
			share := func(places []int) float64 { return float64(f.weigh(c, places).broken.n) / float64(len(f.last)) }
			all = append(all, trait{c, share(f.all), share(f.last)})
		}
	}
	return all
}

// onlySorts reports whether a quantity merely tells kinds apart, of which any may come to any state. The kinds of a child do more if
// its amounts are compared with a column of the instance.
func (f *finder) onlySorts(q *Quantity) bool {
	isOfChild := func(o *Quantity) bool { return !o.isOwn() && o.Path == q.Path }
	compares := func(v *Invariant) bool {
		return slices.ContainsFunc(v.terms(), isOfChild) && slices.ContainsFunc(v.terms(), (*Quantity).isOwn)
	}
	return q.Sorts && !slices.ContainsFunc(f.found, compares)
}

// findConditional finds what holds in some states, or while a flag is set, or while a child exists.
func (f *finder) findConditional() {
	conditions := f.conditions()
	for _, c := range conditions {
		if c.guard == nil || c.guard.Kind == Flag {
			f.compareUnder(c)
			f.compareAtEntry(c)
		} else if c.guard.Moves {
			f.compareOncePaid(c)
		}
	}
	for _, t := range f.traits() {
		for _, c := range conditions {
			if !c.mayDecide(t) || slices.ContainsFunc(c.said, t.repeats) {
				continue
			}
			e := f.weigh(t.claim, c.places)
			if e.isHardlyBroken() && t.isShownBy(e.watched.n, f.isClosing(t.claim, c.state)) {
				f.require(t.claim, c, e)
			}
		}
	}
}

// mayDecide leaves out tautologies, and the pairs that would mostly be habits.
func (c *condition) mayDecide(t trait) bool {
	q := t.left[0]
	switch {
	case c.guard == nil:
		return true
	case c.guard.Kind == Flag:
		return q.Family != c.guard.Family
	}
	needed := q.Kind == Flag || q.Moves && !q.isKin(c.guard)
	return t.relation == nonzero && t.finally > 0 && needed
}

// repeats reports whether a fault that breaks a trait would break another claim too. One fault should not raise a dozen alarms.
func (t trait) repeats(said claim) bool {
	q := t.left[0]
	other := said.left[0]
	switch {
	case t.relation == zero && said.relation == zero:
		isBelow := other.Kind == Count && q.isKin(other) && len(q.Path) > len(other.Path)
		return isBelow && other.Rank == Major || q.isWithin(other)
	case t.relation == zero && said.relation == nonzero: // a column has one value
		return q.Kind == Flag && q.Family == other.Family
	case t.relation == nonzero && len(said.terms()) == 2:
		return slices.ContainsFunc(said.terms(), func(o *Quantity) bool { return o == q || !q.isOwn() && o.Path == q.Path && o.Part == q.Part })
	}
	return false
}

// isShownBy reports whether so many instances would hardly all have a trait by chance. All instances may end with a closing trait, so
// their last moments say nothing about chance.
func (t trait) isShownBy(n int, isClosing bool) bool {
	share := t.finally
	if n >= many || isClosing {
		share = t.ever
	}
	return -float64(n)*math.Log(1-min(share, 0.5)) >= surprise
}

// compareUnder finds the equations under a condition.
func (f *finder) compareUnder(under *condition) {
	watched := where(under.places, func(place int) bool { return f.moments[place].Watched })
	f.solve(watched, Minor, func(_ *Quantity, c claim) bool {
		e := f.weigh(c, under.places)
		if !e.isRarelyBroken() || !e.showsEquation(c) || e.live.n < few {
			return false
		}
		f.require(c, under, e)
		return true
	})
}

// compareOncePaid finds that payments settle the total as soon as there is one. No state shows that if an application marks an order as
// paid in one transaction, and stores the payment in the next.
func (f *finder) compareOncePaid(under *condition) {
	pool := f.numbers()
	isPayment := func(q *Quantity) bool {
		return isPaid(q) && q.Path == under.guard.Path && q.Part == under.guard.Part
	}
	for _, total := range where(pool, isTotal) {
		for _, paid := range where(pool, isPayment) {
			c := between(total, equal, paid)
			if e := f.weigh(c, under.places); e.isHardlyBroken() && e.showsEquation(c) && e.live.n >= many {
				f.require(c, under, e)
			}
		}
	}
}

// compareAtEntry finds what was paid when a state was entered, if later changes within the state undo that equation.
func (f *finder) compareAtEntry(under *condition) {
	isSettlement := func(c claim) bool {
		return c.relation == equal && slices.ContainsFunc(c.terms(), moves) && slices.ContainsFunc(c.terms(), isTotal)
	}
	if under.guard != nil || slices.ContainsFunc(under.said, isSettlement) {
		return
	}
	entries := where(under.places, func(place int) bool {
		return place > 0 && f.moments[place-1].Instance == f.moments[place].Instance && f.moments[place-1].State != under.state
	})
	f.solve(entries, Major, func(_ *Quantity, c claim) bool {
		e := f.weigh(c, entries)
		if e.broken.n > 0 || !e.showsEquation(c) {
			return false
		}
		if isSettlement(c) && e.live.n >= many {
			f.found = append(f.found, &Invariant{claim: c, Entry: under.state, idle: f.idleFor(c)})
		}
		return true
	})
}

func isTotal(q *Quantity) bool { return q.isOwn() && q.Main }

// require adds a claim for a condition, unless the states require it already.
func (f *finder) require(c claim, under *condition, e evidence) {
	under.said = append(under.said, c)
	v := &Invariant{claim: c, guard: under.guard, idle: f.idleFor(c)}
	for _, known := range f.found {
		if !known.is(c) || known.guard != nil || known.Entry != "" {
			continue
		}
		lacking := where(f.statesOf(under.places), func(state string) bool { return !slices.Contains(known.states, state) })
		if known.states == nil || len(lacking) == 0 {
			return
		}
		if under.guard == nil {
			v = known
		}
	}
	if v.states == nil {
		f.found = append(f.found, v)
	}
	if under.guard == nil {
		v.states = append(v.states, under.state)
	}
	v.Broken += e.broken.n
}

// isHabit takes an invariant with at most one state.
func (f *finder) isHabit(v *Invariant) bool {
	q := v.left[0]
	isColumn := q.isOwn() && q.Kind == Amount
	isConditional := v.states != nil || v.guard != nil
	switch {
	case !isConditional:
		return false
	case v.relation == zero && isColumn: // it is still 0, and nothing ever sets it back
		return !slices.ContainsFunc(f.all[1:], func(place int) bool { return f.clears(q, place) })
	case v.relation == zero: // an instance may come back after a failed attempt
		return q.Failed && slices.ContainsFunc(v.states, f.isLeft)
	case v.relation != nonzero:
		return false
	case isColumn && q.Money: // something may be free
		return true
	}
	// An instance can be called off from anywhere, so it need not have more than the time of that.
	calledOff := f.statesWhere(func(m Moment) bool { return m.CalledOff })
	return !q.Stamp && v.states != nil && slices.Contains(calledOff, v.states[0])
}

// isLeft reports whether an instance has gone on from a state.
func (f *finder) isLeft(state string) bool {
	return slices.ContainsFunc(f.all[1:], func(place int) bool {
		before, m := f.moments[place-1], f.moments[place]
		return before.Instance == m.Instance && before.State == state && m.State != state
	})
}

// clears reports whether the transaction before a moment has set a quantity to 0.
func (f *finder) clears(q *Quantity, place int) bool {
	isSame := f.moments[place].Instance == f.moments[place-1].Instance
	return isSame && isNonzero(q.Values[place-1]) && !isNonzero(q.Values[place])
}
