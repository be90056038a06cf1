package mine

import (
	"math"
	"slices"
)

// fewCases is how often something must be seen before it says what a field means.
const fewCases = 5

// movement counts what the steps of one action do to the value that a field had before them.
type movement struct {
	// steps counts those that found a value other than 0, and kept those of them that left it as it was. stepped counts those
	// that raised it by 1.
	steps, kept, stepped int
	// by counts for each other field the steps that changed the value by just that amount. clearly leaves out the steps before
	// which both fields were equal, since either field may then be the level.
	by, clearly map[*field]int
}

// mostly reports whether nine in ten of enough cases are of one kind.
func mostly(some, all int) bool { return all >= fewCases && 10*some >= 9*all }

// isLevel reports whether a number tells how things stand, as a balance does, and not what a step has moved. That shows in steps
// that change it by another of their amounts, or in several actions that only repeat it. One such action is not enough: a
// capture repeats the amount of its authorisation.
func (s *sample) isLevel(f *field, movements map[*action]*movement) bool {
	repeating := 0
	for _, m := range movements {
		if mostly(m.kept, m.steps) {
			repeating++
		}
		for other, n := range m.by {
			if m.clearly[other] >= fewCases && mostly(n, m.steps-m.kept) && !s.isPaidInParts(f) {
				return true
			}
		}
	}
	isEverywhere := len(s.carriers(f)) > 3 && s.namesEvents(f)
	return (repeating > 2 || repeating == 2 && isEverywhere) && !s.isPaidInParts(f)
}

// isCounter reports whether an action raises a number by 1, as a failure does to the attempts so far.
func isCounter(movements map[*action]*movement) bool {
	for _, m := range movements {
		if mostly(m.stepped, m.steps) {
			return true
		}
	}
	return false
}

func (s *sample) movements(f *field) map[*action]*movement {
	all := map[*action]*movement{}
	for _, a := range s.carriers(f) {
		all[a] = &movement{by: map[*field]int{}, clearly: map[*field]int{}}
	}
	for _, in := range s.instances {
		var before cells
		for _, st := range in.steps {
			if st.data.get(f).n == absent {
				continue
			}
			if m := all[st.action]; m != nil && before != nil && before.get(f).n != 0 {
				m.add(f, before, st.data)
			}
			before = st.data
		}
	}
	return all
}

func (m *movement) add(f *field, before, data cells) {
	change := data.get(f).n - before.get(f).n
	m.steps++
	if change == 0 {
		m.kept++
		return
	}
	if change == numberScale {
		m.stepped++
	}
	for _, c := range data {
		if c.field == f || c.field.copied || math.Abs(c.n) != math.Abs(change) {
			continue
		}
		m.by[c.field]++
		if before.get(c.field).n != before.get(f).n {
			m.clearly[c.field]++
		}
	}
}

// isPaidInParts reports whether several steps with one action often add up to the value before them, as refunds do to a payment.
func (s *sample) isPaidInParts(f *field) bool {
	return slices.ContainsFunc(s.carriers(f), func(a *action) bool {
		repeated, exact := 0, 0
		for _, in := range a.instances {
			var whole, sum float64
			parts := 0
			hasZero := false
			for _, st := range in.steps {
				switch n := st.data.get(f).n; {
				case n == absent:
				case st.action == a:
					sum += n
					parts++
					hasZero = hasZero || n == 0
				case parts == 0:
					whole = n
				}
			}
			if parts < 2 {
				continue
			}
			repeated++
			if !hasZero && math.Abs(sum) == math.Abs(whole) {
				exact++
			}
		}
		return exact >= max(fewCases, repeated/5)
	})
}

// carriers returns the actions of which nearly all steps have some fields.
func (s *sample) carriers(list ...*field) []*action {
	return slices.DeleteFunc(slices.Clone(s.actions), func(a *action) bool {
		return slices.ContainsFunc(list, func(f *field) bool { return !slices.Contains(a.fields, f) })
	})
}

// isNegative reports whether an action writes an amount below 0, as ledgers do with what goes out.
func (a *action) isNegative(f *field) bool {
	below, above := 0, 0
	a.each(func(_ int, _ *instance, st *step) {
		switch n := st.data.get(f).n; {
		case n < 0:
			below++
		case n > 0 && n != absent:
			above++
		}
	})
	return below > 0 && above <= below/nearlyShare
}

// neverRaised finds the levels that an action lowers, and never leaves above what they were at an action that must come before.
func (s *sample) neverRaised(a *action) (found []*candidate) {
	for _, f := range a.fields {
		if !f.level {
			continue
		}
		for _, b := range s.carriers(f) {
			if b == a || !s.needs(a.name, b.name) {
				continue
			}
			limit := belowLast(a, b, f)
			if !limit.run() || limit.below < limit.rows/4 {
				continue
			}
			c := newCandidate(boundForm, a, nil, limit.tally)
			c.about = f.name
			c.fields = []*field{f}
			c.totals = true
			c.after = b.name
			c.Require = path("data", f.name) + " <= " + path("last", b.name, f.name)
			c.says = "The " + plain(f.name) + " of %s never exceeds that of the last " + plain(b.name) + " before it."
			found = append(found, c)
			break
		}
	}
	return found
}

// belowLast compares a field at each step with an action a to that of the latest step with an action b.
func belowLast(a, b *action, f *field) *comparison {
	t, now, earlier := &table{}, &term{field: f}, &term{field: f}
	for n, in := range a.instances {
		last := unknown
		for _, st := range in.steps {
			switch st.action {
			case b:
				last = st.data.get(f).n
			case a:
				t.instance = append(t.instance, n)
				now.values = append(now.values, st.data.get(f).n)
				earlier.values = append(earlier.values, last)
			}
		}
	}
	return &comparison{table: t, left: side{first: now}, right: side{first: earlier}, bound: true}
}
