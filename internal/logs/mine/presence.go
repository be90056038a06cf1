package mine

// signs are what an amount may be compared with 0 by, the strictest first.
var signs = []struct {
	operator, words string
	test            func(float64) bool
}{
	{">", "above 0", func(n float64) bool { return n > 0 }},
	{"<", "below 0", func(n float64) bool { return n < 0 }},
	{">=", "not below 0", func(n float64) bool { return n >= 0 }},
	{"<=", "not above 0", func(n float64) bool { return n <= 0 }},
}

// presence finds the fields that the steps of an action always have, and the signs of amounts.
func (s *sample) presence() (found []*candidate) {
	for _, a := range s.actions {
		for _, f := range a.fields {
			count := func(test func(cell) bool) (t tally) {
				a.each(func(n int, _ *instance, st *step) { t.add(n, test(st.data.get(f))) })
				return t
			}
			given := count(func(c cell) bool { return c.text != "" })
			if given.grade() == refuted {
				continue
			}
			c := newCandidate(presenceForm, a, nil, given)
			c.about, c.fields, c.Require, c.says = f.name, []*field{f}, "has("+path("data", f.name)+")", "Each %s has its "+plain(f.name)+"."
			for _, sign := range signs {
				if !f.isAmount() || len(f.values) < 2 {
					break
				}
				// A few zeros are more likely a rare case than a fault.
				zeros := count(func(c cell) bool { return c.n != 0 }).broken > 0 && !sign.test(0)
				if t := count(func(c cell) bool { return c.n != absent && sign.test(c.n) }); t.grade() == holds && !(zeros && t.broken > t.seen/holdsShare/2) {
					c.Require += " && " + path("data", f.name) + " " + sign.operator + " 0"
					c.says = "Each %s has its " + plain(f.name) + ", which is " + sign.words + "."
					break
				}
			}
			found = append(found, c)
		}
	}
	return merged(found)
}
