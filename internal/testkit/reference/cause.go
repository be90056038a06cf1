package reference

import "slices"

// caused is an instance whose steps must also be allowed right after the causes that they name. It knows one cause at a time.
type caused struct {
	Instance
	// named has the steps that are causes. It is a pointer, so that the instance stays comparable.
	named *[]int
	// atCause is the instance right after the step cause.
	atCause Instance
	cause   int
}

// withCauses returns an instance that checks the causes of some steps.
func withCauses(in Instance, steps []Step) Instance {
	var named []int
	for _, st := range steps {
		if st.Cause != 0 {
			named = append(named, st.Cause)
		}
	}
	if len(named) == 0 {
		return in
	}
	return caused{Instance: in, named: &named}
}

func (c caused) Take(st Step) (Instance, Faults) {
	var faults Faults
	c.Instance, faults = c.Instance.Take(st)
	if st.Cause != 0 && st.Cause == c.cause {
		_, there := c.atCause.Take(st)
		forbidden := slices.DeleteFunc(there, func(f Fault) bool { return f.Kind != Forbidden })
		faults = append(faults, forbidden.Without(faults...)...)
		c.atCause, c.cause = nil, 0
	}
	if !st.Hole && slices.Contains(*c.named, st.Number) {
		c.atCause, c.cause = c.Instance, st.Number
	}
	return c, faults
}
