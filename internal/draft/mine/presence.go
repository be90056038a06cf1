package mine

import "slices"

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

// presence finds the fields that the steps of an action always have, and the signs of amounts. A level has one sign for all actions.
func (s *sample) presence() (found []*candidate) {
	for _, f := range s.ofSteps {
		carriers := s.carriers(f)
		if f.level {
			if c := s.given(f, carriers); c.grade() == holds {
				found = append(found, c)
				continue
			}
		}
		for _, a := range carriers {
			if c := s.given(f, []*action{a}); c.grade() != refuted {
				found = append(found, c)
			}
		}
	}
	return merged(found)
}

// countCells tallies a test of a field at the steps of some actions.
func (s *sample) countCells(f *field, actions []*action, test func(cell) bool) (t tally) {
	for n, in := range s.instances {
		for _, steps := range [][]step{in.past, in.steps} {
			for i := range steps {
				if slices.Contains(actions, steps[i].action) {
					t.add(n, test(steps[i].data.get(f)))
				}
			}
		}
	}
	return t
}

// present returns the rule that the steps of some actions have a field.
func (s *sample) present(f *field, actions []*action) *candidate {
	c := ofActions(presenceForm, actions, s.countCells(f, actions, func(c cell) bool { return c.text != "" }))
	c.about, c.fields, c.Require, c.says = f.name, []*field{f}, "has("+path("data", f.name)+")", "Each %s has its "+plain(f.name)+"."
	return c
}

// given is present with the strictest sign that holds.
func (s *sample) given(f *field, actions []*action) *candidate {
	count := func(test func(cell) bool) tally { return s.countCells(f, actions, test) }
	c := s.present(f, actions)
	if !f.isAmount() || len(f.values) < 2 {
		return c
	}
	// A few zeros are more likely a rare case than a fault.
	hasZeros := count(func(c cell) bool { return c.n != 0 }).broken > 0
	for _, sign := range signs {
		if hasZeros && !sign.test(0) {
			continue
		}
		if t := count(func(c cell) bool { return c.n != absent && sign.test(c.n) }); t.grade() == holds {
			c.sign = sign.test
			c.Require += " && " + path("data", f.name) + " " + sign.operator + " 0"
			c.says = "Each %s has its " + plain(f.name) + ", which is " + sign.words + "."
			break
		}
	}
	return c
}
