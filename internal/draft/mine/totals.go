package mine

import (
	"math"
	"slices"
)

// maxSums bounds the sums that the amounts of one action are compared with.
const maxSums = 48

// unknown is the value of a term that Spex would not know.
var unknown = math.NaN()

// term is an amount that a step can read, with its value at each step of a table. That is NaN if it is not known.
type term struct {
	// root is data, meta or sum. Only a sum has an action.
	root   string
	action *action
	field  *field
	values []float64
	// negated is set for an amount that is written below 0. Its values have the other sign.
	negated bool
}

func (t *term) String() string {
	if t.action != nil {
		return path(t.root, t.action.name, t.field.name)
	}
	return path(t.root, t.field.name)
}

func isSum(t *term) bool { return t.action != nil }

func (t *term) words() string {
	switch t.root {
	case "data":
		return "its " + t.noun()
	case "meta":
		return "the " + t.noun() + " of the instance"
	}
	return "the total " + t.noun() + " of " + plain(t.action.name)
}

func (t *term) noun() string {
	if t.negated {
		return "negated " + plain(t.field.name)
	}
	return plain(t.field.name)
}

// table has a row for each step with one action, and the terms that it can read under one key.
type table struct {
	action *action
	key    *field
	// instance has the place of each row's instance in action.instances, and past whether the row is of a past.
	instance []int
	past     []bool
	terms    []*term
	// places has for each action the places of its sums among all sums.
	places map[*action][]int
}

func (s *sample) tableOf(a *action, key *field) *table {
	t := &table{action: a, key: key, places: map[*action][]int{}}
	t.addTerms("meta", nil, s.meta)
	t.addTerms("data", a, a.fields)
	first := len(t.terms)
	t.addTerms("sum", a, a.fields)
	others := slices.Clone(s.actions)
	slices.SortStableFunc(others, func(b, c *action) int { return len(c.instances) - len(b.instances) })
	for _, b := range others {
		if b != a && b.hasKey(key) && len(t.terms)-first < maxSums {
			t.addTerms("sum", b, b.fields)
		}
	}
	for i, sum := range t.terms[first:] {
		t.places[sum.action] = append(t.places[sum.action], i)
	}
	if len(t.terms) > 0 {
		for n, in := range a.instances {
			t.addRows(n, in, first)
		}
	}
	return t
}

// addTerms adds the amounts among some fields, which are those of an action unless that is nil.
func (t *table) addTerms(root string, of *action, fields []*field) {
	for _, f := range fields {
		if !f.isAmount() || f == t.key || root == "sum" && !f.addsUp() {
			continue
		}
		x := &term{root: root, field: f, negated: of != nil && slices.Contains(of.negative, f)}
		if root == "sum" {
			x.action = of
		}
		t.terms = append(t.terms, x)
	}
}

// ownSum returns the sum of a field over the action of the table, or nil if there is none.
func (t *table) ownSum(f *field) *term {
	for _, x := range t.terms {
		if x.action == t.action && x.field == f {
			return x
		}
	}
	return nil
}

// addRows adds the steps of an instance. A step of a past comes after all others of it. The sums are the terms from first on.
func (t *table) addRows(n int, in *instance, first int) {
	sums, byKey := t.terms[first:], map[string][]float64{}
	totals := func(st *step) []float64 {
		key := st.key(t.key)
		if byKey[key] == nil {
			byKey[key] = make([]float64, len(sums))
		}
		return byKey[key]
	}
	count := func(st *step) {
		for _, i := range t.places[st.action] {
			totals(st)[i] += st.data.get(sums[i].field).n
		}
	}
	row := func(st *step, past bool) {
		if st.action != t.action {
			return
		}
		t.instance, t.past = append(t.instance, n), append(t.past, past)
		before := totals(st)
		for i, term := range t.terms {
			v := unknown
			switch {
			case term.root == "meta":
				v = in.meta.get(term.field).n
			case term.root == "data":
				v = st.data.get(term.field).n
			case !in.knows(term.action):
			case past && term.action == st.action:
				v = before[i-first] - st.data.get(term.field).n
			default:
				v = before[i-first]
			}
			if term.negated {
				v = -v
			}
			term.values = append(term.values, v)
		}
	}
	for i := range in.past {
		count(&in.past[i])
	}
	for i := range in.past {
		row(&in.past[i], true)
	}
	for i := range in.steps {
		row(&in.steps[i], false)
		count(&in.steps[i])
	}
}

// side is a term, or the sum or the difference of two.
type side struct {
	first, second *term
	sign          float64
}

func (s side) at(row int) float64 {
	if s.second == nil {
		return s.first.values[row]
	}
	return s.first.values[row] + s.sign*s.second.values[row]
}

func (s side) terms() []*term {
	if s.second == nil {
		return []*term{s.first}
	}
	return []*term{s.first, s.second}
}

func (s side) has(test func(*term) bool) bool {
	return test(s.first) || s.second != nil && test(s.second)
}

func (s side) String() string {
	text := s.first.String()
	if s.first.negated {
		text = "-" + text
	}
	switch {
	case s.second == nil:
		return text
	case (s.sign > 0) != s.second.negated:
		return text + " + " + s.second.String()
	}
	return text + " - " + s.second.String()
}

func (s side) words() string {
	switch {
	case s.second == nil:
		return s.first.words()
	case s.sign > 0:
		return s.first.words() + " plus " + s.second.words()
	}
	return s.first.words() + " minus " + s.second.words()
}

// sides returns what an amount may be compared with, the simplest first. Two sums must be of the same field.
func (t *table) sides() (sides []side) {
	terms := slices.DeleteFunc(slices.Clone(t.terms), func(x *term) bool {
		return !slices.ContainsFunc(x.values, func(v float64) bool { return v != 0 && !math.IsNaN(v) })
	})
	for _, x := range terms {
		sides = append(sides, side{first: x})
	}
	for i, x := range terms {
		for j, y := range terms {
			if i == j || x.action != nil && y.action != nil && x.field != y.field {
				continue
			}
			if sides = append(sides, side{x, y, -1}); i < j {
				sides = append(sides, side{x, y, 1})
			}
		}
	}
	return sides
}
