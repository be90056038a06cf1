package mine

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// rowRules finds what holds within the data of a step, whatever its action.
func (s *sample) rowRules() (found []*candidate) {
	for _, f := range s.ofSteps {
		if f.isAmount() {
			found = append(found, s.zeroInStates(f)...)
		}
	}
	return append(found, s.neverAbove()...)
}

// ofActions returns a candidate for the steps of several actions.
func ofActions(f form, actions []*action, t tally) *candidate {
	c := newCandidate(f, actions[0], nil, t)
	c.Actions = namesOf(actions)
	return c
}

// rowTable returns a table of all steps, with a term for each amount of the steps and of the metadata. A value is NaN unless the
// action of its step has the field.
func (s *sample) rowTable() *table {
	t := &table{}
	t.addTerms("data", nil, s.ofSteps)
	t.addTerms("meta", nil, s.meta)
	for n, in := range s.instances {
		for _, st := range slices.Concat(in.past, in.steps) {
			t.instance = append(t.instance, n)
			for _, x := range t.terms {
				v := unknown
				if x.root == "meta" {
					v = in.meta.get(x.field).n
				} else if slices.Contains(st.action.fields, x.field) {
					v = st.data.get(x.field).n
				}
				x.values = append(x.values, v)
			}
		}
	}
	return t
}

// neverAbove finds the levels that never exceed another amount. Other amounts mean something else with each
// action, and are compared action by action.
func (s *sample) neverAbove() (found []*candidate) {
	if !slices.ContainsFunc(s.ofSteps, func(f *field) bool { return f.level }) {
		return nil
	}
	t := s.rowTable()
	for _, left := range t.terms {
		if left.root != "data" || !left.field.level {
			continue
		}
		var limits choice
		for _, right := range t.terms {
			isAlongside := len(s.carriers(left.field, right.field)) == len(s.carriers(left.field))
			if right.root == "meta" || right.field.level || isAlongside {
				limits.offer(comparison{table: t, left: side{first: left}, right: side{first: right}, bound: true})
			}
		}
		for _, limit := range limits.results() {
			right := limit.right.first
			actions := s.carriers(left.field)
			if right.root == "data" {
				actions = s.carriers(left.field, right.field)
			}
			c := ofActions(rowForm, actions, limit.tally)
			c.about = left.field.name
			c.fields = []*field{left.field, right.field}
			c.Require = left.String() + " <= " + right.String()
			c.says = "The " + plain(c.about) + " of %s never exceeds " + right.words() + "."
			found = append(found, c)
		}
	}
	return found
}

// zeroInStates finds the states in which an amount is 0, although it often is not in other states.
func (s *sample) zeroInStates(f *field) (found []*candidate) {
	type counts struct{ zero, cleared tally }
	byState := map[string]*counts{}
	var anywhere tally
	for n, in := range s.instances {
		wasSet := false
		for _, st := range in.steps {
			if !slices.Contains(st.action.fields, f) {
				continue
			}
			if byState[st.state] == nil {
				byState[st.state] = &counts{}
			}
			isZero := st.data.get(f).n == 0
			anywhere.add(n, isZero)
			byState[st.state].zero.add(n, isZero)
			if wasSet {
				byState[st.state].cleared.add(n, isZero)
			}
			wasSet = wasSet || !isZero
		}
	}
	var always []string
	var support tally
	for _, state := range slices.Sorted(maps.Keys(byState)) {
		zero, cleared := byState[state].zero, byState[state].cleared
		expected := max(cleared.seen, zero.seen*anywhere.broken/anywhere.seen)
		switch {
		case zero.grade() == refuted || expected < max(MinSupport, nearlyShare*zero.broken):
		case zero.broken > 0:
			found = append(found, s.zeroIn(f, []string{state}, zero))
		default:
			always = append(always, state)
			support.seen = max(support.seen, zero.seen)
		}
	}
	if len(always) > 0 {
		found = append(found, s.zeroIn(f, always, support))
	}
	return found
}

func (s *sample) zeroIn(f *field, states []string, t tally) *candidate {
	leading := slices.DeleteFunc(s.carriers(f), func(a *action) bool {
		return !slices.ContainsFunc(s.targets(a.name), func(state string) bool { return slices.Contains(states, state) })
	})
	if len(leading) == 0 { // the specification forbids these steps
		leading = s.carriers(f)
	}
	var literals []string
	for _, state := range states {
		literals = append(literals, strconv.Quote(state))
	}
	c := ofActions(zeroForm, leading, t)
	c.When = "state == " + literals[0]
	if len(states) > 1 {
		c.When = "state in [" + strings.Join(literals, ", ") + "]"
	}
	c.about = f.name
	c.fields = []*field{f}
	c.readsState = true
	c.Require = path("data", f.name) + " == 0"
	c.says = "In the state " + plainList(states, "or") + ", the " + plain(f.name) + " is 0 after each %s."
	return c
}
