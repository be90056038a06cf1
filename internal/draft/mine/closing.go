package mine

import "slices"

// atClosing returns what is worth keeping of a rule that a field is present: that the steps which close an instance bring the field, as
// with an end time or a result. No later step would show that it is missing. It returns nil if there are no such steps.
func (s *sample) atClosing(c *candidate) *candidate {
	if c.form != presenceForm {
		return nil
	}
	f := c.fields[0]
	var closing []*action
	for _, a := range s.actions {
		if slices.Contains(c.Actions, a.name) && a.closes() && a.brings(f) {
			closing = append(closing, a)
		}
	}
	if closing == nil || s.isRoutine(f) {
		return nil
	}
	return s.present(f, closing)
}

// closes reports whether most instances that have the action end with it.
func (a *action) closes() bool {
	ended, all := 0, 0
	for _, in := range a.instances {
		if in.cut || len(in.steps) == 0 {
			continue
		}
		all++
		if in.last().action == a {
			ended++
		}
	}
	return 2*ended > all
}

// brings reports whether most steps with the action have a value of a field that they do not repeat from the step before.
func (a *action) brings(f *field) bool {
	news, all := 0, 0
	for _, in := range a.instances {
		previous := in.meta.get(f).text
		for _, st := range in.steps {
			if st.action == a {
				all++
				if st.key(f) != previous {
					news++
				}
			}
			previous = st.key(f)
		}
	}
	return 2*news > all
}

// isRoutine reports whether nearly all steps that close nothing have a field too, as with the name of a clerk.
func (s *sample) isRoutine(f *field) bool {
	lacking, all := 0, 0
	for _, in := range s.instances {
		for i := range len(in.steps) - 1 {
			all++
			if in.steps[i].key(f) == "" {
				lacking++
			}
		}
	}
	return nearlyShare*lacking < all
}
