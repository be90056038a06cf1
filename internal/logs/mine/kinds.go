package mine

import (
	"fmt"
	"math"
	"slices"
)

// maxKinds bounds the values of a field that may tell charges from refunds.
const maxKinds = 6

// limitsAcrossKinds returns a note for each action in which the total of one kind never exceeded that of another. No rule can say
// that, since the totals of one key cannot read those of another.
func (s *sample) limitsAcrossKinds() (notes []string) {
	for _, a := range s.actions {
		amounts := slices.DeleteFunc(slices.Clone(a.fields), func(f *field) bool { return !f.isAmount() || !f.addsUp() })
		for _, key := range a.keys {
			if !key.sorts() || len(key.values) > maxKinds {
				continue
			}
			for _, f := range amounts {
				if lesser, greater := a.limitedKind(key, f); lesser != "" {
					notes = append(notes, fmt.Sprintf("in %q, the total %q of %q never exceeds that of %q, which a rule can say only of two actions: take the action from %q",
						a.name, f.name, lesser, greater, key.name))
				}
			}
		}
	}
	return notes
}

// limitedKind returns two values of a key, if the total of the first never exceeds that of the second, and else "".
func (a *action) limitedKind(key, f *field) (lesser, greater string) {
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
				return lesser, greater
			}
		}
	}
	return "", ""
}
