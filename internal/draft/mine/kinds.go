package mine

import (
	"fmt"
	"math"
	"slices"
	"strconv"
)

// maxKinds bounds the values of a field that may tell charges from refunds.
const maxKinds = 6

// limitsAcrossKinds finds that the total of one kind of the steps never exceeds that of another, as with refunds and charges in one ledger.
func (a *action) limitsAcrossKinds() (found []*candidate) {
	amounts := slices.DeleteFunc(slices.Clone(a.fields), func(f *field) bool { return !f.isAmount() || !f.addsUp() })
	for _, key := range a.keys {
		if !key.sorts() || len(key.values) > maxKinds {
			continue
		}
		for _, f := range amounts {
			if c := a.limitedKind(key, f); c != nil {
				found = append(found, c)
			}
		}
	}
	return found
}

// kindLimit returns the rule that the total of a field over the steps of one kind never exceeds that of another kind.
func (a *action) kindLimit(key, f *field, lesser, greater string, t tally) *candidate {
	is := func(kind string) string { return path("data", key.name) + " == " + literal(key, kind) }
	name := a.name
	if !isIdentifier(name) {
		name = strconv.Quote(name)
	}
	amount := path("data", f.name)
	total := func(kind string) string { return fmt.Sprintf("sum(%s, %s ? %s : 0)", name, is(kind), amount) }
	c := newCandidate(boundForm, a, nil, t)
	c.about = f.name
	c.fields = []*field{key, f}
	c.totals = true
	c.When = is(lesser)
	c.Require = total(lesser) + " + " + amount + " <= " + total(greater)
	c.says = "The total " + plain(f.name) + " of %s with the " + plain(key.name) + " " + plain(lesser) + " never exceeds that with " + plain(greater) + "."
	return c
}

// limitedKind returns the rule for two values of a key, if the total of the first never exceeds that of the second, and else nil.
func (a *action) limitedKind(key, f *field) *candidate {
	totals := map[string]*term{}
	for _, kind := range key.values {
		totals[kind] = &term{field: f, values: slices.Repeat([]float64{unknown}, len(a.instances))}
	}
	a.each(func(n int, in *instance, st *step) {
		total := totals[st.key(key)]
		if total == nil || !in.counts(a) {
			return
		}
		if math.IsNaN(total.values[n]) {
			total.values[n] = 0
		}
		total.values[n] += st.data.get(f).n
	})
	t := &table{}
	for n := range a.instances {
		t.instance = append(t.instance, n)
	}
	for _, lesser := range key.values {
		for _, greater := range key.values {
			c := comparison{table: t, left: side{first: totals[lesser]}, right: side{first: totals[greater]}, bound: true}
			if c.run() {
				return a.kindLimit(key, f, lesser, greater, c.tally)
			}
		}
	}
	return nil
}
