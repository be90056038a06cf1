package invariant

import "slices"

// holdAgainstExisting refutes an invariant that forbids what an existing instance shows. Nothing tells whether that instance is a fault
// or took a rare way.
func (f *finder) holdAgainstExisting(v *Invariant) {
	later := f.statesThatKeep(v)
	v.IsShownWrong = slices.ContainsFunc(f.all, func(place int) bool {
		m := f.moments[place]
		if m.Watched {
			return false
		}
		value := func(q *Quantity) float64 { return q.Values[place] }
		if v.IsBrokenBy(m.State, m.State, value) {
			return true
		}
		// What an instance has too much of may have come late. What it lacks, it has lacked before.
		mayBeEarlier := slices.Contains(later, m.State) && (v.Entry != "" || v.isLackingAt(place))
		return mayBeEarlier && v.IsBrokenBy("", v.checkedIn()[0], value)
	})
	v.Refuted = v.Refuted || v.IsShownWrong
}

// checkedIn returns the states to which an invariant is limited, or nil.
func (v *Invariant) checkedIn() []string {
	if v.Entry != "" {
		return []string{v.Entry}
	}
	return v.states
}

// statesThatKeep returns the states in which watched instances were after an invariant was checked, and always kept its claim.
// An instance that is called off may lose anything.
func (f *finder) statesThatKeep(v *Invariant) []string {
	var kept, broken []int
	checked := 0
	for place, m := range f.moments {
		if slices.Contains(v.checkedIn(), m.State) {
			checked = m.Instance
		}
		switch {
		case !m.Watched || m.Instance != checked || m.CalledOff:
		case v.holdsAt(place):
			kept = append(kept, place)
		default:
			broken = append(broken, place)
		}
	}
	undoing := f.statesOf(broken)
	return where(f.statesOf(kept), func(state string) bool { return !slices.Contains(undoing, state) })
}

// isLackingAt reports whether an instance has less than a claim asks for: a value is missing, or its child rows fall short of a column.
func (c claim) isLackingAt(place int) bool {
	excess := sumAt(c.left, place) - sumAt(c.right, place)
	isOfRows := func(q *Quantity) bool { return !q.isOwn() && !q.Returns || isPaid(q) }
	switch {
	case c.relation == nonzero:
		return true
	case slices.ContainsFunc(c.right, isOfRows):
		return excess > 0
	}
	return c.relation == equal && slices.ContainsFunc(c.left, isOfRows) && excess < 0
}
