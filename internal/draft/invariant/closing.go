package invariant

// isClosing reports whether a claim says that a state in which instances end has a column which the step into that state sets.
func (f *finder) isClosing(c claim, state string) bool {
	q := c.left[0]
	if c.relation != nonzero || !q.Mark {
		return false
	}
	var entered, setting, left int
	isCalledOff := false
	for _, place := range f.all[1:] {
		before, m := f.moments[place-1], f.moments[place]
		switch {
		case before.Instance != m.Instance, before.State == m.State:
		case before.State == state:
			left++
		case m.State == state:
			entered++
			isCalledOff = m.CalledOff
			if !isNonzero(q.Values[place-1]) {
				setting++
			}
		}
	}
	ends := isCalledOff || 2*left < entered
	return ends && setting >= few && 2*setting > entered
}
