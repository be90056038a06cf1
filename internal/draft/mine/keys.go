package mine

import (
	"cmp"
	"slices"
)

// findKeys finds the fields that may tell the steps of an action apart within an instance.
func (a *action) findKeys() {
	parts := map[*field]int{}
	for _, f := range a.fields {
		if f.mayBeKey() && !f.level && !a.determines(f) {
			if parts[f] = a.parts(f); parts[f] >= len(a.instances) {
				a.keys = append(a.keys, f)
			}
		}
	}
	slices.SortStableFunc(a.keys, func(f, g *field) int { return cmp.Compare(parts[g], parts[f]) })
	for i := len(a.keys) - 1; i > 0; i-- {
		if slices.ContainsFunc(a.keys[:i], func(f *field) bool { return a.restates(f, a.keys[i]) && a.restates(a.keys[i], f) }) {
			a.keys = slices.Delete(a.keys, i, i+1)
		}
	}
	a.keys = a.keys[:min(len(a.keys), maxKeys)]
}

// determines reports whether the value of a field follows from the action, as a role does.
func (a *action) determines(f *field) bool {
	counts := map[string]int{}
	steps, most := 0, 0
	a.each(func(_ int, _ *instance, st *step) {
		steps++
		counts[st.key(f)]++
		most = max(most, counts[st.key(f)])
	})
	return steps-most <= steps/nearlyShare
}

// restates reports whether a field says nothing beside a key. Either both are equal, or the field is a text that goes with
// the key across instances, as the name or the team of a clerk does.
func (a *action) restates(f, key *field) bool {
	type first struct {
		text     string
		instance int
	}
	firsts := map[string]first{}
	equal, follows := true, f.kind == textType
	recurrences := 0
	a.each(func(n int, _ *instance, st *step) {
		if !equal && !follows {
			return
		}
		equal = equal && st.key(f) == st.key(key)
		switch known, is := firsts[st.key(key)]; {
		case !is:
			firsts[st.key(key)] = first{st.key(f), n}
		case known.text != st.key(f):
			follows = false
		case known.instance != n:
			recurrences++
		}
	})
	return equal || follows && recurrences >= MinSupport/2
}

// parts returns how many different values a field has among all steps of an instance, summed over the instances with the action.
// It is 0 if the value is nearly always the same throughout an instance.
func (a *action) parts(f *field) (sum int) {
	values, several := map[string]bool{}, 0
	for _, in := range a.instances {
		clear(values)
		for _, st := range slices.Concat(in.past, in.steps) {
			if key := st.key(f); key != "" {
				values[key] = true
			}
		}
		if sum += len(values); len(values) > 1 {
			several++
		}
	}
	if several <= len(a.instances)/nearlyShare {
		return 0
	}
	return max(sum, len(a.instances))
}
