package invariant

import "slices"

// byState takes apart what some states require of one quantity. One state may be worth a rule, and the next one only repeat it.
func (v *Invariant) byState() (parts []*Invariant) {
	if len(v.right) > 0 || v.states == nil {
		return []*Invariant{v}
	}
	for _, state := range v.states {
		part := *v
		part.states = []string{state}
		parts = append(parts, &part)
	}
	return parts
}

// Join makes one invariant of those that require the same in different states, and then of those that require something of an
// instance's own columns in the same states. firsts has the place in all of the first part of each.
func Join(all []*Invariant) (rules []*Invariant, firsts []int) {
	isTrait := func(v *Invariant) bool { return len(v.right) == 0 && v.states != nil && !v.Refuted }
	var claims []*Invariant
	var places []int
	for place, v := range all {
		i := slices.IndexFunc(claims, func(o *Invariant) bool { return isTrait(v) && isTrait(o) && o.is(v.claim) })
		if i < 0 {
			claims = append(claims, new(*v))
			places = append(places, place)
			continue
		}
		claims[i].states = slices.Compact(slices.Sorted(slices.Values(slices.Concat(claims[i].states, v.states))))
	}
	isOfColumn := func(v *Invariant) bool { return isTrait(v) && v.left[0].isOwn() }
	for j, v := range claims {
		i := slices.IndexFunc(rules, func(o *Invariant) bool { return isOfColumn(v) && isOfColumn(o) && slices.Equal(o.states, v.states) })
		if i < 0 {
			rules = append(rules, v)
			firsts = append(firsts, places[j])
			continue
		}
		rules[i].also = append(rules[i].also, v.claim)
		rules[i].Broken += v.Broken
	}
	return rules, firsts
}
